//! Writes a snapshot to a file.

use std::io;
use std::path::{Path, PathBuf};

use pycluster_store::rdb::Piece;

use crate::persistence::disk::{
    Disk, FileId, FileOptions, Job, OpenMode, PageCachePolicy, RdbOptions, WritePayload,
};

/// Backpressure threshold: the walk pauses while this many bytes are queued for the disk thread. Entries that
/// are about to change are written regardless.
const PENDING_BYTES_MAX: u64 = 16 << 20;
/// The threshold on a host that is down to its reserve, in which all of its nodes must be able to save at once.
const SHORT_HOST_PENDING_BYTES_MAX: u64 = 1 << 20;
/// Writeback is started after every so many bytes.
const SYNC_EVERY_BYTES: u64 = 8 << 20;

/// Options for writing a snapshot to a file.
#[derive(Clone, Debug)]
pub struct FileSettings {
    /// The final path of the completed file.
    pub path: PathBuf,
    pub rdb: RdbOptions,
    pub(crate) incremental_fsync: bool,
    pub cache: PageCachePolicy,
    pub(crate) header_record: PathBuf,
}

/// A snapshot sink that writes to a file.
#[derive(Debug)]
pub struct FileSink {
    pub file: FileId,
    path: PathBuf,
}

impl FileSink {
    /// Opens a temporary file in the directory of the final path.
    ///
    /// # Errors
    /// Fails if the disk thread cannot be spawned. I/O errors arrive later, as reports from `disk`.
    pub fn open(disk: &mut Disk, settings: FileSettings) -> io::Result<Self> {
        let FileSettings { path, rdb, incremental_fsync, cache, header_record } = settings;
        let file = disk.next_file_id();
        let options = FileOptions {
            path: temporary_path(&path),
            mode: OpenMode::Create,
            rdb: Some(rdb),
            sync_every_bytes: incremental_fsync.then_some(SYNC_EVERY_BYTES),
            cache,
            header_record,
        };
        disk.submit(Job::Open(file, options))?;
        Ok(Self { file, path })
    }

    /// Returns true if the walk must pause until the disk thread catches up.
    pub fn is_full(&self, disk: &Disk, is_host_short: bool) -> bool {
        disk.pending_bytes() >= if is_host_short { SHORT_HOST_PENDING_BYTES_MAX } else { PENDING_BYTES_MAX }
    }

    /// Queues part of the snapshot for writing.
    ///
    /// # Errors
    /// Fails if the disk thread has exited.
    pub fn write(&self, disk: &mut Disk, pieces: Vec<Piece>) -> io::Result<()> {
        disk.submit(Job::Write(self.file, WritePayload::Pieces(pieces)))
    }

    /// Queues the fsync and rename of the completed file. The result arrives as a report from `disk`.
    ///
    /// # Errors
    /// Fails if the disk thread has exited.
    pub fn publish(&self, disk: &mut Disk) -> io::Result<()> {
        disk.submit(Job::Publish(self.file, self.path.clone()))
    }

    /// Queues the deletion of the temporary file.
    ///
    /// # Errors
    /// Fails if the disk thread has exited.
    pub fn abandon(&self, disk: &mut Disk) -> io::Result<()> {
        disk.submit(Job::Abandon(self.file))
    }
}

/// Returns this process's temporary file name in the directory of `path`.
fn temporary_path(path: &Path) -> PathBuf {
    path.with_file_name(format!("temp-{}.rdb", std::process::id()))
}

/// Deletes the temporary RDB files that dead processes left in `directory`.
///
/// # Errors
/// Fails if the directory cannot be read or a file cannot be deleted.
pub fn remove_stale_files(directory: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let name = entry?.file_name();
        let pid = name.to_str().and_then(|name| name.strip_prefix("temp-")?.strip_suffix(".rdb"));
        let Some(pid) = pid.and_then(|pid| pid.parse::<u32>().ok()) else { continue };
        // A file with our own PID belongs to an earlier process, because this process has not written a
        // temporary file yet.
        if pid == std::process::id() || !Path::new("/proc").join(pid.to_string()).exists() {
            std::fs::remove_file(directory.join(&name))?;
        }
    }
    Ok(())
}
