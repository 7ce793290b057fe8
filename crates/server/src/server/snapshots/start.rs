//! Starts a snapshot that is written to a file.

use std::io;
use std::path::PathBuf;

use pycluster_store::keyspace::Keyspace;
use pycluster_store::once;
use pycluster_store::rdb::write::{FileInfo, write_aux, write_header, write_library};
use pycluster_store::rdb::{COMPRESSION_AUX_FIELD, DISCONNECTED_AUX_FIELD};
use pycluster_store::rdb::{Encoder, Format};
use pycluster_store::search::CATALOG_AUX_FIELD;

use crate::clients::WritePause;
use crate::persistence::disk::{PageCachePolicy, RdbOptions};
use crate::persistence::snapshot::{FileSettings, FileSink, Purpose, RunningSnapshot, Sink};
use crate::server::Server;
use pycluster_store::rdb::SUBSCRIPTIONS_AUX_FIELD;

/// The auxiliary field that is present if a cluster node had save points or an AOF when the save began. Such
/// a snapshot becomes obsolete when persistence is turned off. `node/data_files/obsolete.py` reads the field,
/// and expects it uncompressed and right after the base header.
const PERSISTED_AUX_FIELD: &str = "pycluster-persisted";

/// Starts a snapshot of the keyspace, which appears at `path` once complete. No other snapshot may be
/// running.
///
/// # Errors
/// The disk thread can't be spawned. Later I/O errors are reported when the snapshot ends.
pub(crate) fn begin_file_snapshot(
    keyspace: &mut Keyspace,
    server: &mut Server,
    purpose: Purpose,
    path: PathBuf,
    cache: PageCachePolicy,
) -> io::Result<()> {
    if server.replication.is_loading_snapshot {
        return Err(io::Error::other("the snapshot of a full sync is still being loaded"));
    }
    let config = &server.config;
    let record_name =
        format!("{}-{}.header", config.aof.prefix, path.file_name().unwrap_or_default().display());
    let settings = FileSettings {
        header_record: config.directory().join(&config.aof.dir_name).join(record_name),
        path,
        rdb: RdbOptions { compress: config.rdb_compression, checksum: config.rdb_checksum },
        incremental_fsync: config.rdb_save_incremental_fsync,
        cache,
    };
    let sink = FileSink::open(&mut server.persistence.snapshots.disk, settings)?;
    let format = if has_field_expiries(keyspace) { Format::Valkey80 } else { Format::Redis10 };
    keyspace.begin_snapshot_walk(
        encode_full_header(keyspace, server, purpose, format, true),
        server.config.maxmemory_policy,
    );
    server.persistence.snapshots.running = Some(RunningSnapshot::new(purpose, Sink::File(sink)));
    server.persistence.snapshots.pacer.restart(server.now.monotonic_us);
    Ok(())
}

/// Returns whether any hash has fields with a TTL. Older servers can't read that RDB format, so it is used
/// only when needed.
pub fn has_field_expiries(keyspace: &Keyspace) -> bool {
    keyspace.database_numbers().any(|index| keyspace.database(index).field_expiries_len() > 0)
}

/// Encodes the header of a full snapshot, including memcached state, search index definitions and function libraries.
/// `has_records` adds the records of idempotency tokens.
pub(super) fn encode_full_header(
    keyspace: &Keyspace,
    server: &Server,
    purpose: Purpose,
    format: Format,
    has_records: bool,
) -> Encoder {
    let mut encoder = encode_base_header(keyspace, server, purpose, format);
    let has_persistence = !server.config.save.is_empty() || server.config.aof.enabled;
    if purpose != Purpose::Sync && has_persistence && !server.replication_info(keyspace).shard.is_empty() {
        write_aux(PERSISTED_AUX_FIELD, b"yes", &mut encoder);
    }
    if server.config.value_compression {
        write_aux(COMPRESSION_AUX_FIELD, b"yes", &mut encoder);
    }
    for (name, text) in keyspace.state_fields(server.replication.is_replica()) {
        write_aux(name, text.as_bytes(), &mut encoder);
    }
    if has_records {
        keyspace.once.encode(None, |message| write_aux(once::message::AUX_FIELD, message, &mut encoder));
    }
    if server.waiting.pauses.writes.contains(WritePause::FINAL_SAVE)
        && !server.replication.is_replica()
        && let Some(record) = server.encode_subscriptions(None)
    {
        write_aux(SUBSCRIPTIONS_AUX_FIELD, record.as_bytes(), &mut encoder);
    }
    let disconnects = server.encode_disconnects();
    if !disconnects.is_empty() {
        write_aux(DISCONNECTED_AUX_FIELD, disconnects.as_bytes(), &mut encoder);
    }
    if !keyspace.search.catalog().is_unused() {
        write_aux(CATALOG_AUX_FIELD, &keyspace.search.catalog().encode(), &mut encoder);
    }
    write_libraries(server, &mut encoder);
    encoder
}

/// Encodes the RDB header that every snapshot starts with.
pub(super) fn encode_base_header(
    keyspace: &Keyspace,
    server: &Server,
    purpose: Purpose,
    format: Format,
) -> Encoder {
    let mut encoder = Encoder::new(format);
    let info = FileInfo {
        created_s: server.now.unix_ms() / 1_000,
        used_memory_bytes: keyspace.used_bytes(),
        aof_base: purpose == Purpose::Rewrite,
        replication: Some(server.replication_info(keyspace)),
    };
    write_header(&info, &mut encoder);
    encoder
}

/// Encodes the function libraries, which precede the keys.
pub(super) fn write_libraries(server: &Server, encoder: &mut Encoder) {
    server.scripting.libraries.iter().for_each(|library| write_library(&library.code, encoder));
}
