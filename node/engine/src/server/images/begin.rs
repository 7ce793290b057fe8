//! Starts a snapshot that is written to a file.

use std::io;
use std::path::PathBuf;

use crate::disk::{PageCache, RdbPlan};
use crate::image::{FileSettings, FileSink, Purpose, Running, Sink};
use crate::keyspace::Keyspace;
use crate::rdb::write::{FileInfo, write_aux, write_header, write_library};
use crate::rdb::{Encoder, Format};
use crate::server::Server;

/// Starts a snapshot of the keyspace, which appears at `path` once complete. No other snapshot may be
/// running.
///
/// # Errors
/// The disk thread can't be spawned. Later I/O errors are reported when the snapshot ends.
pub fn begin_file(
    keyspace: &mut Keyspace,
    server: &mut Server,
    purpose: Purpose,
    path: PathBuf,
    cache: PageCache,
) -> io::Result<()> {
    let config = &server.config;
    let settings = FileSettings {
        path,
        rdb: RdbPlan { compress: config.rdb_compression, check: config.rdb_checksum },
        sync_on_the_way: config.rdb_save_incremental_fsync,
        cache,
    };
    let sink = FileSink::open(&mut server.images.disk, settings)?;
    let format = if fields_expire(keyspace) { Format::Valkey80 } else { Format::Redis10 };
    keyspace.begin_image(header(keyspace, server, purpose, format), server.config.maxmemory_policy);
    server.images.running = Some(Running::new(purpose, Sink::File(sink)));
    server.images.pacer.restart(server.now.monotonic_us);
    Ok(())
}

/// Returns whether any hash has fields with a TTL. Older servers can't read that RDB format, so it is used
/// only when needed.
pub fn fields_expire(keyspace: &Keyspace) -> bool {
    keyspace.database_numbers().any(|index| keyspace.database(index).field_expiries_len() > 0)
}

/// Encodes the header of a full snapshot, including memcached state and function libraries.
pub(super) fn header(keyspace: &Keyspace, server: &Server, purpose: Purpose, format: Format) -> Encoder {
    let mut encoder = bare_header(keyspace, server, purpose, format);
    for (name, text) in keyspace.promises() {
        write_aux(name, text.as_bytes(), &mut encoder);
    }
    write_libraries(server, &mut encoder);
    encoder
}

/// Encodes the RDB header that every snapshot starts with.
pub(super) fn bare_header(keyspace: &Keyspace, server: &Server, purpose: Purpose, format: Format) -> Encoder {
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
    server.libraries.iter().for_each(|library| write_library(&library.code, encoder));
}
