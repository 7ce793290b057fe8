//! Settings of the append-only file.

use super::{Allowed, INT, Kind, Reason, SIZE, Setting, inert, row};
use crate::config::Fsync;
use crate::config::kinds::parse_word;

const FSYNC: &[&str] = &["everysec", "always", "no"];

pub(super) const TABLE: &[Setting] = &[
    flag!("appendonly", aof.on),
    row(
        "appenddirname",
        Kind::Other {
            get: |config| config.aof.folder.clone(),
            set: |config, value| {
                config.aof.folder = base_name(value, "appenddirname can't be a path, just a dirname")?;
                Ok(())
            },
        },
    )
    .fixed(),
    row(
        "appendfilename",
        Kind::Other {
            get: |config| config.aof.prefix.clone(),
            set: |config, value| {
                config.aof.prefix = base_name(value, "appendfilename can't be a path, just a filename")?;
                Ok(())
            },
        },
    )
    .fixed(),
    row(
        "appendfsync",
        Kind::Other {
            get: |config| {
                match config.aof.fsync {
                    Fsync::EverySecond => "everysec",
                    Fsync::Always => "always",
                    Fsync::No => "no",
                }
                .to_owned()
            },
            set: |config, value| {
                config.aof.fsync = match parse_word(value, FSYNC)? {
                    "always" => Fsync::Always,
                    "no" => Fsync::No,
                    _ => Fsync::EverySecond,
                };
                Ok(())
            },
        },
    ),
    flag!("no-appendfsync-on-rewrite", aof.spare_disk),
    memory!("auto-aof-rewrite-min-size", aof.rewrite_min_bytes, 0, SIZE),
    integer!("auto-aof-rewrite-percentage", aof.rewrite_percentage, 0, INT).counts("%"),
    flag!("aof-load-truncated", aof.load_truncated),
    inert("aof-rewrite-incremental-fsync", "yes", Allowed::Flag),
    inert("aof-disable-auto-gc", "no", Allowed::Flag).hidden(),
    flag!("aof-timestamp-enabled", aof.timestamps),
    flag!("aof-use-rdb-preamble", aof.image_as_base),
];

fn base_name(value: &str, refusal: &'static str) -> Result<String, Reason> {
    if value.is_empty() || value.contains('/') || value == "." || value == ".." {
        return Err(refusal.into());
    }
    Ok(value.to_owned())
}
