//! Settings of the append-only file.

use super::{AllowedValues, INT_MAX, Kind, Reason, SIZE_MAX, Scope, Setting, Tag, noop_setting, row};
use crate::FsyncPolicy;
use crate::kinds::parse_keyword;

const FSYNC_POLICIES: &[&str] = &["everysec", "always", "no"];

pub(super) const TABLE: &[Setting] = &[
    flag!("appendonly", aof.enabled).scope(Scope::Port).tags(&[Tag::BackedUp, Tag::Uniform]),
    row(
        "appenddirname",
        Kind::Custom {
            get: |config| config.aof.dir_name.clone(),
            set: |config, value| {
                config.aof.dir_name =
                    parse_base_name(value, "appenddirname can't be a path, just a dirname")?;
                Ok(())
            },
        },
    )
    .startup_only()
    .scope(Scope::Host),
    row(
        "appendfilename",
        Kind::Custom {
            get: |config| config.aof.prefix.clone(),
            set: |config, value| {
                config.aof.prefix =
                    parse_base_name(value, "appendfilename can't be a path, just a filename")?;
                Ok(())
            },
        },
    )
    .startup_only()
    .scope(Scope::Host),
    row(
        "appendfsync",
        Kind::Custom {
            get: |config| {
                match config.aof.fsync {
                    FsyncPolicy::EverySecond => "everysec",
                    FsyncPolicy::Always => "always",
                    FsyncPolicy::No => "no",
                }
                .to_owned()
            },
            set: |config, value| {
                config.aof.fsync = match parse_keyword(value, FSYNC_POLICIES)? {
                    "always" => FsyncPolicy::Always,
                    "no" => FsyncPolicy::No,
                    _ => FsyncPolicy::EverySecond,
                };
                Ok(())
            },
        },
    )
    .scope(Scope::Port)
    .tags(&[Tag::BackedUp, Tag::Uniform]),
    flag!("no-appendfsync-on-rewrite", aof.no_fsync_on_rewrite),
    memory!("auto-aof-rewrite-min-size", aof.rewrite_min_bytes, 0, SIZE_MAX),
    integer!("auto-aof-rewrite-percentage", aof.rewrite_percentage, 0, INT_MAX).with_unit("%"),
    flag!("aof-load-truncated", aof.load_truncated),
    noop_setting("aof-rewrite-incremental-fsync", "yes", AllowedValues::Flag),
    noop_setting("aof-disable-auto-gc", "no", AllowedValues::Flag).hidden(),
    flag!("aof-timestamp-enabled", aof.timestamps),
    flag!("aof-use-rdb-preamble", aof.use_rdb_preamble),
];

fn parse_base_name(value: &str, error: &'static str) -> Result<String, Reason> {
    if value.is_empty() || value.contains('/') || value == "." || value == ".." {
        return Err(error.into());
    }
    Ok(value.to_owned())
}
