//! Decides whether a replica receives a full sync into a second keyspace or into a file.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use pycluster_config::format_memory;
use pycluster_system::spare_memory::SpareMemory;

/// Both copies together may exceed `maxmemory` by 1/32.
const OVERSHOOT_SHIFT: u32 = 5;
/// If the old data is at most this large, the snapshot is always received into memory.
const NEGLIGIBLE_BYTES: u64 = 1 << 20;

/// The memory and the directory that a replica has for a full sync.
#[derive(Clone, Debug, Default)]
pub(crate) struct SyncCapacity {
    /// The memory that dropping the old data would free.
    pub old_bytes: u64,
    /// `maxmemory`, or 0.
    pub limit_bytes: u64,
    pub directory: PathBuf,
    /// Why the previous attempt could not write its file.
    pub previous_file_error: Option<String>,
}

impl SyncCapacity {
    /// Returns whether the old data is large enough to justify receiving the snapshot into a file.
    pub(super) fn has_old_data(&self) -> bool {
        self.old_bytes > NEGLIGIBLE_BYTES.max(self.limit_bytes >> OVERSHOOT_SHIFT)
    }

    /// Returns the file for a snapshot that needs `new_bytes` of memory, or `None` to load the snapshot at once.
    ///
    /// # Errors
    /// A message if there is neither disk space nor memory for the snapshot.
    pub(super) fn choose_file(&self, new_bytes: Option<u64>) -> Result<Option<File>, String> {
        if !self.has_old_data() {
            return Ok(None);
        }
        let new_bytes = new_bytes.unwrap_or(self.old_bytes.max(self.limit_bytes));
        let spare_bytes = SpareMemory::read().spare_bytes();
        let is_within_limit = self.limit_bytes == 0
            || self.old_bytes.saturating_add(new_bytes).saturating_sub(self.limit_bytes)
                <= self.limit_bytes >> OVERSHOOT_SHIFT;
        // Other replicas of this host may sync at the same time.
        if is_within_limit && new_bytes <= spare_bytes / 2 {
            return Ok(None);
        }
        let fits_in_memory = new_bytes <= spare_bytes;
        let created = match &self.previous_file_error {
            Some(error) if fits_in_memory => Err(io::Error::other(error.clone())),
            _ => create_unlinked_file(&self.directory, new_bytes),
        };
        match created {
            Ok(file) => Ok(Some(file)),
            Err(error) if fits_in_memory => {
                pycluster_system::log_lines::add(&format!(
                    "the full sync exceeds 'maxmemory' by up to {}, because {} cannot hold its snapshot: {error}",
                    format_memory(new_bytes),
                    self.directory.display(),
                ));
                Ok(None)
            }
            Err(error) => {
                Err(self.describe_shortage(&format!("{error}; about {} is needed", format_memory(new_bytes))))
            }
        }
    }

    /// Returns the error message for a snapshot that has no space, for the given `cause`.
    pub(super) fn describe_shortage(&self, cause: &str) -> String {
        format!(
            "the primary's snapshot fits neither in memory beside the old data nor in {} ({cause}); the old data is \
             kept, and the full sync is retried until that directory has enough disk space",
            self.directory.display()
        )
    }
}

/// Creates a file without a name, so that no crash can leave it behind.
fn create_unlinked_file(directory: &Path, needed_bytes: u64) -> io::Result<File> {
    // The types of these constants and fields differ between platforms.
    if i128::from(rustix::fs::statfs(directory)?.f_type) == i128::from(libc::TMPFS_MAGIC) {
        return Err(io::Error::other("a tmpfs keeps its files in memory"));
    }
    let space = rustix::fs::statvfs(directory)?;
    if space.f_bavail.saturating_mul(space.f_frsize) < needed_bytes {
        return Err(io::Error::other("too little disk space is free"));
    }
    let path = directory.join(format!("temp-sync-{}.rdb", std::process::id()));
    let file = File::options().read(true).write(true).create(true).truncate(true).open(&path)?;
    fs::remove_file(path)?;
    Ok(file)
}
