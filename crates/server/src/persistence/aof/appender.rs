//! All-or-nothing appends to a file.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// The file operations that appending needs. Tests substitute a fake disk.
pub(super) trait AppendTarget: Send {
    /// Writes at `offset` and returns the number of bytes written, which may be fewer than requested.
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<usize>;
    /// Makes all written bytes durable (`fdatasync`).
    fn sync(&mut self) -> io::Result<()>;
    /// Truncates the file to `length`.
    fn truncate(&mut self, length: u64) -> io::Result<()>;
}

impl AppendTarget for File {
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        FileExt::write_at(self, bytes, offset)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.sync_data()
    }

    fn truncate(&mut self, length: u64) -> io::Result<()> {
        self.set_len(length)
    }
}

/// An open file that supports all-or-nothing appends.
pub(super) struct Appender {
    target: Box<dyn AppendTarget>,
    length: u64,
    /// Length of the prefix that is known to be durable.
    synced: u64,
    /// The file has invalid bytes beyond `length`, which must be truncated before the next append.
    torn: bool,
}

impl Appender {
    /// Wraps a file whose first `length` bytes are already durable.
    pub(super) fn new(target: Box<dyn AppendTarget>, length: u64) -> Self {
        Self { target, length, synced: length, torn: false }
    }

    pub(super) fn len(&self) -> u64 {
        self.length
    }

    /// Returns true if some bytes have not been fsynced.
    pub(crate) fn is_dirty(&self) -> bool {
        self.synced < self.length
    }

    /// Appends `bytes`. A partial write is rolled back by truncating the file.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub(super) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.torn {
            self.target.truncate(self.length)?;
            self.torn = false;
        }
        let mut at = 0;
        while at < bytes.len() {
            let error = match self.target.write_at(&bytes[at..], self.length + at as u64) {
                Ok(0) => io::ErrorKind::WriteZero.into(),
                Ok(count) => {
                    at += count;
                    continue;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => error,
            };
            self.torn = at > 0 && self.target.truncate(self.length).is_err();
            return Err(error);
        }
        self.length += bytes.len() as u64;
        Ok(())
    }

    /// Makes all appended bytes durable.
    ///
    /// # Errors
    /// Returns any I/O error. The unsynced bytes must then be treated as lost, even if a later fsync
    /// succeeds, because the kernel discards pages that it failed to write. See
    /// [`Appender::discard_unsynced`].
    pub(super) fn sync(&mut self) -> io::Result<()> {
        if self.is_dirty() {
            self.target.sync()?;
            self.synced = self.length;
        }
        Ok(())
    }

    /// Discards the bytes that are not known to be durable, so that they can be appended again.
    pub(crate) fn discard_unsynced(&mut self) {
        self.length = self.synced;
        self.torn = true;
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::{Arc, Mutex};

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
        pub writes: usize,
        pub syncs: usize,
    }

    impl FakeDisk {
        pub(crate) fn state(&self) -> std::sync::MutexGuard<'_, DiskState> {
            self.0.lock().unwrap()
        }
    }

    impl AppendTarget for FakeDisk {
        fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<usize> {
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

        fn sync(&mut self) -> io::Result<()> {
            let mut disk = self.state();
            disk.syncs += 1;
            if disk.sync_fails {
                return Err(io::Error::from_raw_os_error(libc::EIO));
            }
            disk.durable = disk.bytes.clone();
            Ok(())
        }

        fn truncate(&mut self, length: u64) -> io::Result<()> {
            let mut disk = self.state();
            if disk.truncate_fails {
                return Err(io::Error::from_raw_os_error(libc::EIO));
            }
            disk.bytes.truncate(length as usize);
            Ok(())
        }
    }

    #[test]
    fn partial_append_is_rolled_back() {
        let disk = FakeDisk::default();
        let mut tail = Appender::new(Box::new(disk.clone()), 0);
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

    #[test]
    fn unsynced_bytes_can_be_appended_again_after_failed_fsync() {
        let disk = FakeDisk::default();
        let mut tail = Appender::new(Box::new(disk.clone()), 0);
        tail.append(b"a").unwrap();
        tail.sync().unwrap();
        tail.append(b"b").unwrap();
        disk.state().sync_fails = true;
        tail.sync().unwrap_err();
        tail.discard_unsynced();
        disk.state().sync_fails = false;
        tail.append(b"b").unwrap();
        tail.sync().unwrap();
        tail.sync().unwrap();
        assert_eq!(disk.state().durable, b"ab");
        assert_eq!(disk.state().syncs, 3);
    }
}
