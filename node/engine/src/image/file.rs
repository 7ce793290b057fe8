//! An image on its way to a file.

use std::io;
use std::path::{Path, PathBuf};

use crate::disk::{Data, Disk, FileId, FilePlan, Job, Opening, PageCache, RdbPlan};
use crate::rdb::Piece;

/// Bytes handed to the disk's thread at most before the walk waits for it. What has to be written because it changes
/// is handed over all the same.
const PENDING_BYTES_MAX: u64 = 16 << 20;
/// Bytes after which the system is asked to write them.
const SYNC_EVERY_BYTES: u64 = 8 << 20;

/// How an image is written to a file.
#[derive(Clone, Debug)]
pub struct FileSettings {
    /// The file's name when it is whole.
    pub path: PathBuf,
    pub rdb: RdbPlan,
    pub sync_on_the_way: bool,
    pub cache: PageCache,
}

/// A file that takes an image.
#[derive(Debug)]
pub struct FileSink {
    pub file: FileId,
    path: PathBuf,
}

impl FileSink {
    /// Open a temporary file beside the one that it is to become.
    ///
    /// # Errors
    /// The system refused a thread; what it refuses later is reported by the disk.
    pub fn open(disk: &mut Disk, settings: FileSettings) -> io::Result<Self> {
        let FileSettings { path, rdb, sync_on_the_way, cache } = settings;
        let file = disk.next_file();
        let plan = FilePlan {
            path: temporary_path(&path),
            opening: Opening::Create,
            rdb: Some(rdb),
            sync_every_bytes: sync_on_the_way.then_some(SYNC_EVERY_BYTES),
            cache,
        };
        disk.submit(Job::Open(file, plan))?;
        Ok(Self { file, path })
    }

    /// Whether the walk has to wait.
    pub fn is_full(&self, disk: &Disk) -> bool {
        disk.pending_bytes() >= PENDING_BYTES_MAX
    }

    /// Hand a part of the image over.
    ///
    /// # Errors
    /// The disk's thread has ended.
    pub fn write(&self, disk: &mut Disk, pieces: Vec<Piece>) -> io::Result<()> {
        disk.submit(Job::Write(self.file, Data::Pieces(pieces)))
    }

    /// Have the whole file take its name; it will be reported.
    ///
    /// # Errors
    /// The disk's thread has ended.
    pub fn publish(&self, disk: &mut Disk) -> io::Result<()> {
        disk.submit(Job::Publish(self.file, self.path.clone()))
    }

    /// Give the file up.
    ///
    /// # Errors
    /// The disk's thread has ended.
    pub fn abandon(&self, disk: &mut Disk) -> io::Result<()> {
        disk.submit(Job::Abandon(self.file))
    }
}

/// A name for a file that is to become `path`, of this process alone.
fn temporary_path(path: &Path) -> PathBuf {
    path.with_file_name(format!("temp-{}.rdb", std::process::id()))
}

/// Remove the temporary files that processes left in `directory` which did not come to an end.
///
/// # Errors
/// The directory can't be read, or a file in it can't be removed.
pub fn remove_stale_files(directory: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(directory)? {
        let name = entry?.file_name();
        let owner = name.to_str().and_then(|name| name.strip_prefix("temp-")?.strip_suffix(".rdb"));
        let Some(owner) = owner.and_then(|owner| owner.parse::<u32>().ok()) else { continue };
        // One of our own number is a former process's: ours has not written any yet.
        if owner == std::process::id() || !Path::new("/proc").join(owner.to_string()).exists() {
            std::fs::remove_file(directory.join(&name))?;
        }
    }
    Ok(())
}
