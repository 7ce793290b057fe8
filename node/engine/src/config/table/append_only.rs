//! Settings of the append-only file.

use super::{Allowed, INT, Kind, Reason, SIZE, Setting, inert, row};
use crate::config::Fsync;
use crate::config::kinds::parse_keyword;

const FSYNC: &[&str] = &["everysec", "always", "no"];

pub(super) const TABLE: &[Setting] = &[
    flag!("appendonly", aof.enabled),
    row(
        "appenddirname",
        Kind::Custom {
            get: |config| config.aof.dir_name.clone(),
            set: |config, value| {
                config.aof.dir_name = base_name(value, "appenddirname can't be a path, just a dirname")?;
                Ok(())
            },
        },
    )
    .startup_only(),
    row(
        "appendfilename",
        Kind::Custom {
            get: |config| config.aof.prefix.clone(),
            set: |config, value| {
                config.aof.prefix = base_name(value, "appendfilename can't be a path, just a filename")?;
                Ok(())
            },
        },
    )
    .startup_only(),
    row(
        "appendfsync",
        Kind::Custom {
            get: |config| {
                match config.aof.fsync {
                    Fsync::EverySecond => "everysec",
                    Fsync::Always => "always",
                    Fsync::No => "no",
                }
                .to_owned()
            },
            set: |config, value| {
                config.aof.fsync = match parse_keyword(value, FSYNC)? {
                    "always" => Fsync::Always,
                    "no" => Fsync::No,
                    _ => Fsync::EverySecond,
                };
                Ok(())
            },
        },
    ),
    flag!("no-appendfsync-on-rewrite", aof.no_fsync_on_rewrite),
    memory!("auto-aof-rewrite-min-size", aof.rewrite_min_bytes, 0, SIZE),
    integer!("auto-aof-rewrite-percentage", aof.rewrite_percentage, 0, INT).with_unit("%"),
    flag!("aof-load-truncated", aof.load_truncated),
    inert("aof-rewrite-incremental-fsync", "yes", Allowed::Flag),
    inert("aof-disable-auto-gc", "no", Allowed::Flag).hidden(),
    flag!("aof-timestamp-enabled", aof.timestamps),
    flag!("aof-use-rdb-preamble", aof.use_rdb_preamble),
];

fn base_name(value: &str, error: &'static str) -> Result<String, Reason> {
    if value.is_empty() || value.contains('/') || value == "." || value == ".." {
        return Err(error.into());
    }
    Ok(value.to_owned())
}
