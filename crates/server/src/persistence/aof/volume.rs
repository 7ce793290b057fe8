//! The sync thread's management of the free space on the AOF's volume.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use rustix::fs::{FallocateFlags, FlockOperation, Mode, OFlags, StatVfs, fallocate, flock, open, statvfs};
use rustix::io::Errno;

use super::footprint::SMALL_LOG_BYTES;

/// The reserve is this fraction of the log, up to [`RESERVE_BYTES_MAX`].
const LOG_BYTES_PER_RESERVE_BYTE: u64 = 8;
const RESERVE_BYTES_MAX: u64 = 8 << 20;

/// The disk space that a rewrite needs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SpaceNeed {
    pub snapshot_bytes: u64,
    /// The other directories in the parent of the node's directory belong to nodes that may need as much.
    pub has_siblings: bool,
}

/// The space and the lock that the AOF holds on its volume.
#[derive(Default)]
pub(super) struct Volume {
    /// A file without a name, and its size. A rewrite releases it, so that a small dataset fits on a full volume.
    reserve: Option<(File, u64)>,
    is_rewriting: bool,
    sibling_lock: Option<File>,
}

impl Volume {
    /// Returns the space that is available to a rewrite in `directory`, and adapts the reserve to the log.
    ///
    /// # Errors
    /// Fails if the file system cannot be queried.
    pub(super) fn measure(&mut self, directory: &Path, log_bytes: u64) -> io::Result<u64> {
        let held_bytes = self.reserve.as_ref().map_or(0, |(_, bytes)| *bytes);
        let free_bytes = free_bytes(directory)?.saturating_add(held_bytes);
        let wanted_bytes = (log_bytes / LOG_BYTES_PER_RESERVE_BYTE).min(RESERVE_BYTES_MAX);
        let is_outgrown = log_bytes >= SMALL_LOG_BYTES && wanted_bytes >= 2 * held_bytes;
        if is_outgrown && !self.is_rewriting && free_bytes / 4 >= wanted_bytes {
            // Not every file system supports a reserve, and the AOF works without one.
            self.reserve = allocate(directory, wanted_bytes).ok().or(self.reserve.take());
        }
        Ok(free_bytes)
    }

    /// Makes space for a rewrite in `directory`. Returns false if it must wait: nodes rewrite one at a time while
    /// the volume is too small for all of them.
    pub(super) fn begin_rewrite(&mut self, directory: &Path, need: SpaceNeed) -> bool {
        self.sibling_lock = None;
        if let Some(parent) = directory.parent().filter(|_| need.has_siblings) {
            match lock_if_short_of_space(parent, directory, need.snapshot_bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return false,
                // Not every file system can lock a directory. The rewrite reports any error that affects it.
                result => self.sibling_lock = result.ok().flatten(),
            }
        }
        (self.reserve, self.is_rewriting) = (None, true);
        true
    }

    /// Lets the next node rewrite. Call after the old or the temporary files have been deleted.
    pub(super) fn end_rewrite(&mut self) {
        (self.sibling_lock, self.is_rewriting) = (None, false);
    }
}

fn free_bytes(directory: &Path) -> io::Result<u64> {
    Ok(available_bytes(&statvfs(directory)?))
}

pub(super) fn available_bytes(volume: &StatVfs) -> u64 {
    // A file system without a size limit may report no blocks.
    if volume.f_blocks == 0 { u64::MAX } else { volume.f_bavail.saturating_mul(volume.f_frsize) }
}

fn allocate(directory: &Path, bytes: u64) -> Result<(File, u64), Errno> {
    let file = open(directory, OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC, Mode::WUSR)?;
    fallocate(&file, FallocateFlags::empty(), 0, bytes)?;
    Ok((file.into(), bytes))
}

fn lock_if_short_of_space(parent: &Path, directory: &Path, snapshot_bytes: u64) -> io::Result<Option<File>> {
    let nodes_count = fs::read_dir(parent)?.count() as u64;
    // The margin covers the writes during the rewrites.
    if free_bytes(directory)? / 2 >= snapshot_bytes.saturating_mul(nodes_count) {
        return Ok(None);
    }
    let lock = File::open(parent)?;
    flock(&lock, FlockOperation::NonBlockingLockExclusive)?;
    Ok(Some(lock))
}

#[cfg(test)]
mod tests {
    use pycluster_testing::TempDir;

    use super::*;

    #[test]
    fn nodes_rewrite_one_at_a_time_only_while_space_is_short() {
        let scratch = TempDir::new();
        let [first, second] = ["7000", "7001"].map(|name| scratch.path().join(name));
        fs::create_dir(&first).and_then(|()| fs::create_dir(&second)).unwrap();
        let (mut one, mut other) = (Volume::default(), Volume::default());
        let large = SpaceNeed { snapshot_bytes: u64::MAX, has_siblings: true };
        assert!(one.begin_rewrite(&first, large));
        assert!(!other.begin_rewrite(&second, large));
        assert!(other.begin_rewrite(&second, SpaceNeed { snapshot_bytes: 1, ..large }));
        assert!(other.begin_rewrite(&second, SpaceNeed { has_siblings: false, ..large }));
        one.end_rewrite();
        assert!(other.begin_rewrite(&second, large));
    }
}
