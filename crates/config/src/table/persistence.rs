//! Settings of RDB snapshots and the data directory.

use super::{AllowedValues, INT_MAX, Kind, Scope, Setting, Tag, noop_setting, row};
use crate::PersistenceDefault;
use crate::kinds::parse_keyword;
use crate::save_points::SavePoints;

pub(super) const TABLE: &[Setting] = &[
    text!("dir", dir).protected().scope(Scope::Node).tags(&[Tag::Unique]),
    row(
        "save",
        Kind::Custom {
            get: |config| config.save.to_string(),
            set: |config, value| {
                config.save = SavePoints::parse(value).ok_or("Invalid save parameters")?;
                Ok(())
            },
        },
    )
    .tags(&[Tag::BackedUp, Tag::Cumulative, Tag::MultiValue]),
    row(
        "persistence-default",
        Kind::Custom {
            get: |config| {
                match config.persistence_default {
                    PersistenceDefault::None => "none",
                    PersistenceDefault::Store => "store",
                    PersistenceDefault::Cache => "cache",
                }
                .to_owned()
            },
            set: |config, value| {
                config.persistence_default = match parse_keyword(value, &["none", "store", "cache"])? {
                    "store" => PersistenceDefault::Store,
                    "cache" => PersistenceDefault::Cache,
                    _ => PersistenceDefault::None,
                };
                Ok(())
            },
        },
    )
    .hidden(),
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
    .protected()
    .scope(Scope::Host),
    flag!("rdbchecksum", rdb_checksum).startup_only(),
    flag!("rdbcompression", rdb_compression),
    integer!("image-cpu-share", snapshot_cpu_share, 1, 100).with_unit("%"),
    integer!("rdb-key-save-delay", rdb_key_save_delay, i32::MIN as i64, INT_MAX).with_unit("µs").hidden(),
    integer!("key-load-delay", key_load_delay, i32::MIN as i64, INT_MAX).with_unit("µs").hidden(),
    noop_setting("loading-process-events-interval-bytes", "2097152", AllowedValues::Range(1_024, INT_MAX))
        .hidden(),
    noop_setting("sanitize-dump-payload", "no", AllowedValues::Keywords(&["no", "yes", "clients"])).hidden(),
    noop_setting("rdb-del-sync-files", "no", AllowedValues::Flag),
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
