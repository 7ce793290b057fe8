//! Decides whether a replica receives a full sync into a second keyspace or into a file.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use pycluster_config::format_memory;
use pycluster_system::spare_memory::SpareMemory;
use pycluster_system::waker::Waker;

use super::SyncFile;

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
    /// Wakes the data thread when the file has made progress.
    pub waker: Option<Arc<Waker>>,
}

impl SyncCapacity {
    /// Returns whether the old data is large enough to justify receiving the snapshot into a file.
    pub(super) fn has_old_data(&self) -> bool {
        self.old_bytes > NEGLIGIBLE_BYTES.max(self.limit_bytes >> OVERSHOOT_SHIFT)
    }

    /// Returns the memory that the new data needs, given the size that its snapshot reports.
    pub(super) fn estimate_bytes(&self, reported_bytes: Option<u64>) -> u64 {
        reported_bytes.unwrap_or(self.old_bytes.max(self.limit_bytes))
    }

    /// Checks that the host can hold `new_bytes` once the old data has been dropped.
    ///
    /// # Errors
    /// A message if it cannot.
    pub(super) fn check_host(&self, new_bytes: u64, memory: SpareMemory) -> Result<(), String> {
        let spare_bytes = memory.with_half_reserve().spare_bytes();
        if new_bytes.saturating_sub(self.old_bytes) < spare_bytes
            || new_bytes <= self.old_bytes + NEGLIGIBLE_BYTES
        {
            return Ok(());
        }
        Err(format!(
            "the primary's data needs about {}, but this host can spare only {}; the full sync is retried until you \
             delete keys or add memory",
            format_memory(new_bytes),
            format_memory(spare_bytes + self.old_bytes),
        ))
    }

    /// Starts to create the file for a snapshot that needs `new_bytes` of memory. Returns `None` if the snapshot is
    /// loaded at once.
    ///
    /// # Errors
    /// A message if there is neither a file nor memory for the snapshot.
    pub(super) fn choose_file(&self, new_bytes: u64) -> Result<Option<SyncFile>, String> {
        if !self.has_old_data() {
            return Ok(None);
        }
        let spare_bytes = SpareMemory::read().spare_bytes();
        let is_within_limit = self.limit_bytes == 0
            || self.old_bytes.saturating_add(new_bytes).saturating_sub(self.limit_bytes)
                <= self.limit_bytes >> OVERSHOOT_SHIFT;
        // Other replicas of this host may sync at the same time.
        if is_within_limit && new_bytes <= spare_bytes / 2 {
            return Ok(None);
        }
        let created = match &self.previous_file_error {
            Some(error) if new_bytes <= spare_bytes => Err(io::Error::other(error.clone())),
            _ => SyncFile::create(self.directory.clone(), new_bytes, self.waker.clone()),
        };
        created.map(Some).or_else(|error| self.fall_back_to_memory(new_bytes, &error).map(|()| None))
    }

    /// Checks that a snapshot fits in memory, after its file has failed with `error`.
    ///
    /// # Errors
    /// A message if it does not fit.
    pub(super) fn fall_back_to_memory(&self, new_bytes: u64, error: &io::Error) -> Result<(), String> {
        if new_bytes > SpareMemory::read().spare_bytes() {
            return Err(
                self.describe_shortage(&format!("{error}; about {} is needed", format_memory(new_bytes)))
            );
        }
        pycluster_system::log_lines::add(&format!(
            "the full sync exceeds 'maxmemory' by up to {}, because {} cannot hold its snapshot: {error}",
            format_memory(new_bytes),
            self.directory.display(),
        ));
        Ok(())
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
