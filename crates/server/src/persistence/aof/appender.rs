//! An incremental file with its queue of chunks, which are appended completely or not at all.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use rustix::fs::{FallocateFlags, fallocate, fstatfs, fstatvfs};

use super::messages::Chunk;
use super::volume::available_bytes;
use crate::persistence::disk::LatencyGauge;

/// Up to this total size, coalescing chunks is cheaper than one system call per chunk.
const COALESCE_BYTES_MAX: usize = 64 << 10;
/// If the file system cannot allocate ahead, this much free space substitutes for an allocation. It covers the
/// headroom of the other nodes on the volume too.
const AMPLE_FREE_BYTES: u64 = 256 << 20;
/// The file systems on which a write into allocated space needs no other space: ext4, XFS and tmpfs. Btrfs and ZFS
/// accept `fallocate`, but copy on write.
const RESERVING_FILE_SYSTEMS: [u32; 3] = [0xef53, 0x5846_5342, 0x0102_1994];

/// The file operations that appending needs. Tests substitute a fake disk.
pub(super) trait AppendTarget: Send + Sync {
    /// Writes at `offset` and returns the number of bytes written, which may be fewer than requested.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize>;
    /// Makes all written bytes durable (`fdatasync`).
    fn sync(&self) -> io::Result<()>;
    /// Truncates the file to `length`.
    fn truncate(&self, length: u64) -> io::Result<()>;
    /// Allocates disk space for `length` bytes at `offset`, without changing the file's length. Fails unless that
    /// space is certain to be reserved.
    fn allocate(&self, offset: u64, length: u64) -> io::Result<()>;
    /// Returns the free space of the file's volume.
    fn free_bytes(&self) -> io::Result<u64>;
}

impl AppendTarget for File {
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        FileExt::write_at(self, bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.set_len(length)
    }

    fn allocate(&self, offset: u64, length: u64) -> io::Result<()> {
        fallocate(self, FallocateFlags::KEEP_SIZE, offset, length)?;
        let is_reserved = RESERVING_FILE_SYSTEMS.contains(&(fstatfs(self)?.f_type as u32));
        if is_reserved { Ok(()) } else { Err(io::ErrorKind::Unsupported.into()) }
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(available_bytes(&fstatvfs(self)?))
    }
}

/// A file that the writer thread appends to while the sync thread fsyncs it.
pub(super) type SharedFile = Arc<dyn AppendTarget>;

/// The end of a chunk: the file's length there, and the stream offset.
#[derive(Clone, Copy)]
pub(super) struct SyncPoint {
    length: u64,
    pub offset: u64,
}

/// An open file with the chunks that it still needs.
pub(super) struct Appender {
    file: SharedFile,
    written: SyncPoint,
    /// The end of the last successful fsync.
    synced: SyncPoint,
    /// The file has invalid bytes beyond `written`, which must be truncated before the next append.
    is_torn: bool,
    is_damaged: bool,
    /// The end of the disk space that has been allocated ahead of the writes, or 0.
    allocated_end: u64,
    unwritten: VecDeque<Arc<Chunk>>,
    /// The last written chunks, which are kept until they are durable, and their total size.
    retained: VecDeque<Arc<Chunk>>,
    retained_bytes: u64,
}

impl Appender {
    /// Wraps a file whose first `length` bytes are already durable and end at stream offset `offset`.
    pub(super) fn new(file: SharedFile, length: u64, offset: u64) -> Self {
        let (point, (unwritten, retained)) = (SyncPoint { length, offset }, Default::default());
        Self {
            file,
            written: point,
            synced: point,
            is_torn: false,
            is_damaged: false,
            allocated_end: 0,
            unwritten,
            retained,
            retained_bytes: 0,
        }
    }

    pub(super) fn file(&self) -> SharedFile {
        Arc::clone(&self.file)
    }

    pub(super) fn len(&self) -> u64 {
        self.written.length
    }

    pub(super) fn written(&self) -> SyncPoint {
        self.written
    }

    /// Returns true if all chunks have been written.
    pub(super) fn is_flushed(&self) -> bool {
        self.unwritten.is_empty()
    }

    /// Returns true if some written bytes have not been fsynced.
    pub(super) fn is_dirty(&self) -> bool {
        self.synced.length < self.written.length
    }

    /// Returns true if a failed fsync may have left a hole. No later part of the file counts as durable.
    pub(super) fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    pub(super) fn push(&mut self, chunk: Arc<Chunk>) {
        self.unwritten.push_back(chunk);
    }

    /// Writes the queued chunks. With `retains`, they stay in memory until they are durable.
    ///
    /// # Errors
    /// Returns any I/O error. The failed chunk and all later chunks stay queued.
    pub(super) fn flush(&mut self, retains: bool, latency: &LatencyGauge) -> io::Result<()> {
        if !retains {
            self.retained.clear();
            self.retained_bytes = 0;
        }
        while let Some(first) = self.unwritten.front().cloned() {
            // If the coalesced write fails, a single chunk may still fit.
            let coalesced =
                self.coalesce().filter(|(bytes, _)| latency.measure(|| self.append(bytes)).is_ok());
            let count = match coalesced {
                Some((_, count)) => count,
                None => latency.measure(|| self.append(&first.bytes)).map(|()| 1)?,
            };
            for chunk in self.unwritten.drain(..count) {
                self.written.offset = chunk.end;
                if retains {
                    self.retained_bytes += chunk.bytes.len() as u64;
                    self.retained.push_back(chunk);
                }
            }
        }
        Ok(())
    }

    /// Keeps at least `headroom_bytes` of disk space allocated after the end of the file.
    ///
    /// # Errors
    /// Fails if the disk or the quota is full. Writes can still use the remaining headroom.
    pub(super) fn keep_headroom(&mut self, headroom_bytes: u64) -> io::Result<()> {
        let length = self.written.length;
        if self.allocated_end >= length + headroom_bytes {
            return Ok(());
        }
        match self.file.allocate(length, 2 * headroom_bytes) {
            Err(error)
                if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) =>
            {
                return Err(error);
            }
            // Not every file system can allocate ahead. Without headroom, replies wait for the write, which also
            // reports any other error.
            Err(_) if !self.file.free_bytes().is_ok_and(|bytes| bytes >= AMPLE_FREE_BYTES) => {}
            _ => self.allocated_end = length + 2 * headroom_bytes,
        }
        Ok(())
    }

    /// Returns the disk space that is allocated after the end of the file.
    pub(super) fn headroom_bytes(&self) -> u64 {
        self.allocated_end.saturating_sub(self.written.length)
    }

    /// Frees the headroom.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub(super) fn release_headroom(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.allocated_end) > 0 {
            self.file.truncate(self.written.length)
        } else {
            Ok(())
        }
    }

    /// Joins the leading small chunks, if there are several. Returns their bytes and their number.
    fn coalesce(&self) -> Option<(Vec<u8>, usize)> {
        // The rollback of a write beyond the headroom would free the space of the chunks that fit.
        let bytes_max = match self.headroom_bytes() {
            0 => COALESCE_BYTES_MAX,
            headroom_bytes => COALESCE_BYTES_MAX.min(headroom_bytes as usize),
        };
        let mut total_bytes = 0;
        let fits = |chunk: &&Arc<Chunk>| {
            total_bytes += chunk.bytes.len();
            total_bytes <= bytes_max
        };
        let parts: Vec<&[u8]> =
            self.unwritten.iter().take_while(fits).map(|chunk| &chunk.bytes[..]).collect();
        (parts.len() > 1).then(|| (parts.concat(), parts.len()))
    }

    /// Appends `bytes`. A partial write is rolled back by truncating the file.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let length = self.written.length;
        if self.is_torn {
            self.file.truncate(length)?;
            (self.is_torn, self.allocated_end) = (false, 0);
        }
        let mut at = 0;
        while at < bytes.len() {
            let error = match self.file.write_at(&bytes[at..], length + at as u64) {
                Ok(0) => io::ErrorKind::WriteZero.into(),
                Ok(count) => {
                    at += count;
                    continue;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => error,
            };
            if at > 0 {
                (self.is_torn, self.allocated_end) = (self.file.truncate(length).is_err(), 0);
            }
            return Err(error);
        }
        self.written.length += bytes.len() as u64;
        Ok(())
    }

    /// Records that an fsync has succeeded that started when the file ended at `point`.
    pub(super) fn record_sync(&mut self, point: SyncPoint) {
        self.synced = point;
        while self.retained_bytes > self.written.length - point.length
            && let Some(chunk) = self.retained.pop_front()
        {
            self.retained_bytes -= chunk.bytes.len() as u64;
        }
    }

    /// Treats the unsynced bytes as lost, even if a later fsync succeeds, because the kernel discards pages
    /// that it failed to write. They are queued again if all were retained. Otherwise the file is damaged.
    pub(super) fn record_failed_sync(&mut self) {
        if self.retained_bytes < self.written.length - self.synced.length {
            self.is_damaged = true;
            return;
        }
        while let Some(chunk) = self.retained.pop_back() {
            self.unwritten.push_front(chunk);
        }
        (self.written, self.is_torn, self.retained_bytes) = (self.synced, true, 0);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Mutex;

    use super::*;

    /// A fake disk with fault injection.
    #[derive(Clone, Default)]
    pub(crate) struct FakeDisk(Arc<Mutex<DiskState>>);

    #[derive(Default)]
    pub(crate) struct DiskState {
        pub bytes: Vec<u8>,
        /// The contents that would survive a power failure.
        pub(crate) durable: Vec<u8>,
        /// The capacity in bytes, or `None` for unlimited.
        pub capacity: Option<usize>,
        pub(crate) sync_fails: bool,
        pub(crate) truncate_fails: bool,
        pub(crate) lacks_allocation: bool,
        pub writes: usize,
        pub syncs: usize,
    }

    impl FakeDisk {
        pub(crate) fn state(&self) -> std::sync::MutexGuard<'_, DiskState> {
            self.0.lock().unwrap()
        }
    }

    impl AppendTarget for FakeDisk {
        fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
            let mut disk = self.state();
            disk.writes += 1;
            let offset = offset as usize;
            let fits = disk
                .capacity
                .map_or(bytes.len(), |capacity| capacity.saturating_sub(offset).min(bytes.len()));
            // Like a real file system, write at least one byte or fail.
            if fits == 0 {
                return Err(io::Error::from_raw_os_error(libc::ENOSPC));
            }
            disk.bytes.resize(offset + fits, 0);
            disk.bytes[offset..].copy_from_slice(&bytes[..fits]);
            Ok(fits)
        }

        fn sync(&self) -> io::Result<()> {
            let mut disk = self.state();
            disk.syncs += 1;
            if disk.sync_fails {
                return Err(io::Error::from_raw_os_error(libc::EIO));
            }
            disk.durable = disk.bytes.clone();
            Ok(())
        }

        fn truncate(&self, length: u64) -> io::Result<()> {
            let mut disk = self.state();
            if disk.truncate_fails {
                return Err(io::Error::from_raw_os_error(libc::EIO));
            }
            disk.bytes.truncate(length as usize);
            Ok(())
        }

        fn allocate(&self, offset: u64, length: u64) -> io::Result<()> {
            if self.state().lacks_allocation {
                return Err(io::Error::from_raw_os_error(libc::EOPNOTSUPP));
            }
            let fits = self.state().capacity.is_none_or(|capacity| offset + length <= capacity as u64);
            if fits { Ok(()) } else { Err(io::Error::from_raw_os_error(libc::ENOSPC)) }
        }

        fn free_bytes(&self) -> io::Result<u64> {
            let disk = self.state();
            Ok(disk.capacity.map_or(u64::MAX, |capacity| capacity.saturating_sub(disk.bytes.len()) as u64))
        }
    }

    #[test]
    fn file_system_without_allocation_has_headroom_only_while_free_space_is_ample() {
        for (capacity, headroom_bytes) in [(AMPLE_FREE_BYTES, 200), (AMPLE_FREE_BYTES - 1, 0)] {
            let disk = FakeDisk::default();
            disk.state().lacks_allocation = true;
            disk.state().capacity = Some(capacity as usize);
            let mut tail = Appender::new(Arc::new(disk), 0, 0);
            tail.keep_headroom(100).unwrap();
            assert_eq!(tail.headroom_bytes(), headroom_bytes);
        }
    }

    #[test]
    fn partial_append_is_rolled_back() {
        let disk = FakeDisk::default();
        let mut tail = Appender::new(Arc::new(disk.clone()), 0, 0);
        tail.append(b"first ").unwrap();
        disk.state().capacity = Some(9);
        assert_eq!(tail.append(b"second ").unwrap_err().raw_os_error(), Some(libc::ENOSPC));
        assert_eq!(disk.state().bytes, b"first ");
        disk.state().truncate_fails = true;
        tail.append(b"second ").unwrap_err();
        assert_eq!(disk.state().bytes, b"first sec");
        // Appends must fail until the torn bytes have been truncated.
        disk.state().capacity = None;
        tail.append(b"third ").unwrap_err();
        disk.state().truncate_fails = false;
        tail.append(b"second ").unwrap();
        assert_eq!(disk.state().bytes, b"first second ");
        assert_eq!(tail.len(), 13);
    }
}
