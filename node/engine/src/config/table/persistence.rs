//! Settings of RDB snapshots and the data directory.

use super::{Allowed, INT, Kind, Setting, inert, row};
use crate::config::kinds::parse_word;
use crate::config::save_points::SavePoints;

pub(super) const TABLE: &[Setting] = &[
    text!("dir", dir).protected(),
    row(
        "save",
        Kind::Other {
            get: |config| config.save.to_string(),
            set: |config, value| {
                config.save = SavePoints::parse(value).ok_or("Invalid save parameters")?;
                Ok(())
            },
        },
    ),
    row(
        "dbfilename",
        Kind::Other {
            get: |config| config.dbfilename.clone(),
            set: |config, value| {
                if value.is_empty() {
                    return Err("dbfilename can't be empty".into());
                }
                if value.contains('/') {
                    return Err("dbfilename can't be a path, just a filename".into());
                }
                value.clone_into(&mut config.dbfilename);
                Ok(())
            },
        },
    )
    .protected(),
    flag!("rdbchecksum", rdb_checksum).fixed(),
    flag!("rdbcompression", rdb_compression),
    integer!("image-cpu-share", image_cpu_share, 1, 100).counts("%"),
    integer!("rdb-key-save-delay", rdb_key_save_delay, i32::MIN as i64, INT).counts("µs").hidden(),
    inert("key-load-delay", "0", Allowed::Range(i32::MIN as i64, INT)).hidden(),
    inert("loading-process-events-interval-bytes", "2097152", Allowed::Range(1_024, INT)).hidden(),
    inert("sanitize-dump-payload", "no", Allowed::Words(&["no", "yes", "clients"])).hidden(),
    inert("rdb-del-sync-files", "no", Allowed::Flag),
    flag!("rdb-save-incremental-fsync", rdb_save_incremental_fsync),
    row(
        "rdb-version-check",
        Kind::Other {
            get: |config| if config.rdb_later_versions { "relaxed" } else { "strict" }.to_owned(),
            set: |config, value| {
                config.rdb_later_versions = parse_word(value, &["strict", "relaxed"])? == "relaxed";
                Ok(())
            },
        },
    ),
    flag!("stop-writes-on-bgsave-error", stop_writes_on_bgsave_error),
];
