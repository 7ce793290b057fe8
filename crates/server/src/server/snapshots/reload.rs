//! Synchronous save and load for DEBUG RELOAD, which block all clients.

use std::fs::File;
use std::io::{self, Read};

use pycluster_store::keyspace::Keyspace;
use pycluster_store::rdb::read::Loader;

use super::save;
use crate::persistence::disk::{Disk, FileId, Job, Outcome};
use crate::persistence::snapshot::{FileSink, Sink};
use crate::server::Server;

/// The chunk size for reading, and for writing between fsyncs.
const CHUNK_BYTES: usize = 4 << 20;

/// Saves the keyspace synchronously.
///
/// # Errors
/// A message that describes the failure.
pub fn save_now(keyspace: &mut Keyspace, server: &mut Server) -> Result<(), String> {
    super::begin_bgsave(keyspace, server).map_err(|error| error.to_string())?;
    let Some(running) = server.persistence.snapshots.running.take() else { return Ok(()) };
    // A save always writes to a file.
    let Sink::File(file) = &running.sink else { return Ok(()) };
    let result = write_snapshot_blocking(keyspace, &mut server.persistence.snapshots.disk, file)
        .map_err(|error| error.to_string());
    if result.is_err() {
        super::driver::abort_snapshot(keyspace, server, &running);
    }
    save::on_finished(server, result.clone());
    result
}

fn write_snapshot_blocking(keyspace: &mut Keyspace, disk: &mut Disk, file: &FileSink) -> io::Result<()> {
    while !keyspace.snapshot_step(CHUNK_BYTES).complete {
        file.write(disk, keyspace.take_snapshot_output())?;
        disk.submit(Job::Sync(file.file, 0))?;
        wait_for_disk_report(disk, file.file)?;
    }
    file.write(disk, keyspace.finish_snapshot())?;
    file.publish(disk)?;
    wait_for_disk_report(disk, file.file)
}

/// Waits for the disk thread's next report about `file`.
fn wait_for_disk_report(disk: &mut Disk, file: FileId) -> io::Result<()> {
    while let Some(report) = disk.wait() {
        if report.file == file {
            return match report.outcome {
                Outcome::Failed(error) => Err(io::Error::other(error)),
                Outcome::Published(_) | Outcome::Synced(_) => Ok(()),
            };
        }
    }
    Err(io::Error::other("the disk writer thread has exited"))
}

/// Loads the dump file into the keyspace synchronously.
///
/// # Errors
/// A message that describes the failure. Keys loaded before the failure are kept.
pub fn load_now(keyspace: &mut Keyspace, server: &mut Server) -> Result<(), String> {
    let path = server.config.directory().join(&server.config.dbfilename);
    let mut file = File::open(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    let mut loader = Loader::new(server.config.load_options(server.now.unix_ms()));
    let mut buffer = vec![0; CHUNK_BYTES];
    while !loader.is_finished() {
        let count = file.read(&mut buffer).map_err(|error| format!("{}: {error}", path.display()))?;
        if count == 0 {
            break;
        }
        loader.feed(&buffer[..count], keyspace).map_err(|error| error.to_string())?;
    }
    let result = loader.finish().map_err(|error| error.to_string());
    if result.is_err() {
        loader.abandon(keyspace);
    }
    server.persistence.saves.mark_clean(keyspace.stats.dirty);
    result
}
