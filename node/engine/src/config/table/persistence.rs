//! Settings of RDB snapshots and the data directory.

use super::{Allowed, INT, Kind, Setting, inert, row};
use crate::config::kinds::parse_keyword;
use crate::config::save_points::SavePoints;

pub(super) const TABLE: &[Setting] = &[
    text!("dir", dir).protected(),
    row(
        "save",
        Kind::Custom {
            get: |config| config.save.to_string(),
            set: |config, value| {
                config.save = SavePoints::parse(value).ok_or("Invalid save parameters")?;
                Ok(())
            },
        },
    ),
    row(
        "dbfilename",
        Kind::Custom {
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
    flag!("rdbchecksum", rdb_checksum).startup_only(),
    flag!("rdbcompression", rdb_compression),
    integer!("image-cpu-share", snapshot_cpu_share, 1, 100).with_unit("%"),
    integer!("rdb-key-save-delay", rdb_key_save_delay, i32::MIN as i64, INT).with_unit("µs").hidden(),
    inert("key-load-delay", "0", Allowed::Range(i32::MIN as i64, INT)).hidden(),
    inert("loading-process-events-interval-bytes", "2097152", Allowed::Range(1_024, INT)).hidden(),
    inert("sanitize-dump-payload", "no", Allowed::Keywords(&["no", "yes", "clients"])).hidden(),
    inert("rdb-del-sync-files", "no", Allowed::Flag),
    flag!("rdb-save-incremental-fsync", rdb_save_incremental_fsync),
    row(
        "rdb-version-check",
        Kind::Custom {
            get: |config| if config.rdb_later_versions { "relaxed" } else { "strict" }.to_owned(),
            set: |config, value| {
                config.rdb_later_versions = parse_keyword(value, &["strict", "relaxed"])? == "relaxed";
                Ok(())
            },
        },
    ),
    flag!("stop-writes-on-bgsave-error", stop_writes_on_bgsave_error),
];
