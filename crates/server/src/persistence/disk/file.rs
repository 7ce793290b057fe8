//! A buffered output file of the disk thread.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::num::NonZeroU64;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pycluster_store::rdb::{OutputFinisher, Piece};
use rustix::fs::{Advice, fadvise};

use super::header_record::publish_with_record;
use super::{FileOptions, LatencyGauge, OpenMode, PageCachePolicy};

/// The size of the write buffer.
const BUFFER_BYTES: usize = 256 << 10;

/// The most memory that an open RDB file holds between two writes.
pub(crate) const RDB_FILE_MEMORY_BYTES: u64 = (BUFFER_BYTES + OutputFinisher::MEMORY_BYTES_MAX) as u64;

/// An open output file.
pub(super) struct OutputFile {
    pub path: PathBuf,
    /// For an RDB file, the stage that compresses strings and computes the checksum.
    finisher: Option<OutputFinisher>,
    buffered: BufferedFile,
    header_record: PathBuf,
}

/// A file with a write buffer and incremental writeback.
struct BufferedFile {
    file: File,
    sync_every_bytes: Option<u64>,
    cache: PageCachePolicy,
    buffer: Vec<u8>,
    /// Bytes passed to the kernel since the file was opened, and since the last sync.
    written_bytes: u64,
    unsynced_bytes: u64,
    latency: Arc<LatencyGauge>,
}

impl OutputFile {
    /// Opens a file as specified by `options`.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub(super) fn open(options: FileOptions, latency: Arc<LatencyGauge>) -> io::Result<Self> {
        let mut open_options = OpenOptions::new();
        match options.mode {
            OpenMode::Create => open_options.write(true).create(true).truncate(true),
            OpenMode::Append => open_options.append(true).create(true),
        };
        let buffered = BufferedFile {
            file: latency.measure(|| open_options.open(&options.path))?,
            sync_every_bytes: options.sync_every_bytes,
            cache: options.cache,
            buffer: Vec::with_capacity(BUFFER_BYTES),
            written_bytes: 0,
            unsynced_bytes: 0,
            latency,
        };
        let finisher = options.rdb.map(|rdb| OutputFinisher::new(rdb.compress, rdb.checksum));
        Ok(Self { path: options.path, finisher, buffered, header_record: options.header_record })
    }

    /// Writes raw bytes. They are flushed to the kernel immediately, unless this is an RDB file.
    ///
    /// # Errors
    /// Returns any I/O error. Some of the bytes may have been written.
    pub(crate) fn write_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        match &mut self.finisher {
            Some(finisher) => finisher.write(bytes, &mut self.buffered),
            None => {
                self.buffered.write_all(bytes)?;
                self.buffered.flush()
            }
        }
    }

    /// Writes encoded pieces of an RDB file.
    ///
    /// # Errors
    /// Returns any I/O error. Some of the pieces may have been written.
    pub(crate) fn write_pieces(&mut self, pieces: &[Piece]) -> io::Result<()> {
        let finisher = self.finisher.get_or_insert_with(|| OutputFinisher::new(false, false));
        pieces.iter().try_for_each(|piece| finisher.write_piece(piece, &mut self.buffered))
    }

    /// Flushes the buffer and makes all written data durable.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        self.buffered.flush()?;
        self.buffered.sync()
    }

    /// Flushes the buffer to the kernel.
    ///
    /// # Errors
    /// Returns any I/O error.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.buffered.flush()
    }

    /// Writes the checksum if this is an RDB file, fsyncs, and durably renames the file to `to`. Returns the
    /// number of bytes written.
    ///
    /// # Errors
    /// Returns the name of the failed operation together with its I/O error.
    pub(crate) fn sync_and_rename(mut self, to: &Path) -> Result<u64, (&'static str, io::Error)> {
        if let Some(finisher) = &self.finisher {
            let checksum = finisher.checksum_bytes();
            self.buffered.write_all(&checksum).map_err(|error| ("write", error))?;
        }
        self.buffered.flush().map_err(|error| ("write", error))?;
        let BufferedFile { file, latency, .. } = &self.buffered;
        latency.measure(|| file.sync_all()).map_err(|error| ("sync", error))?;
        latency.measure(|| {
            publish_with_record(&self.path, &self.header_record, || {
                std::fs::rename(&self.path, to).map_err(|error| ("rename", error))?;
                // Without a directory fsync, a crash could undo the rename.
                sync_directory_of(to).map_err(|error| ("sync the directory of", error))
            })
        })?;
        Ok(self.buffered.written_bytes)
    }
}

impl BufferedFile {
    fn write_through(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.latency.measure(|| self.file.write_all(bytes))?;
        self.written_bytes += bytes.len() as u64;
        self.unsynced_bytes += bytes.len() as u64;
        if let Some(every) = self.sync_every_bytes
            && self.unsynced_bytes >= every
        {
            self.start_writeback()?;
        }
        Ok(())
    }

    /// Starts writeback of the latest range and waits for writeback of the previous one. This keeps the disk
    /// busy and the final fsync short.
    fn start_writeback(&mut self) -> io::Result<()> {
        let end = self.written_bytes;
        let start = end - self.unsynced_bytes;
        let before = start.saturating_sub(self.unsynced_bytes);
        self.latency.measure(|| sync_range(&self.file, start, end, libc::SYNC_FILE_RANGE_WRITE))?;
        let wait = libc::SYNC_FILE_RANGE_WAIT_BEFORE
            | libc::SYNC_FILE_RANGE_WRITE
            | libc::SYNC_FILE_RANGE_WAIT_AFTER;
        self.latency.measure(|| sync_range(&self.file, before, start, wait))?;
        if self.cache == PageCachePolicy::Release
            && let Some(written) = NonZeroU64::new(start)
        {
            // Start at offset 0, because large pages can straddle range boundaries. This is only a hint, so
            // errors are ignored.
            let _ = fadvise(&self.file, 0, Some(written), Advice::DontNeed);
        }
        self.unsynced_bytes = 0;
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.latency.measure(|| self.file.sync_data())?;
        self.unsynced_bytes = 0;
        Ok(())
    }
}

impl Write for BufferedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() + bytes.len() > BUFFER_BYTES {
            self.flush()?;
        }
        if bytes.len() >= BUFFER_BYTES {
            self.write_through(bytes)?;
        } else {
            self.buffer.extend_from_slice(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let mut buffer = std::mem::take(&mut self.buffer);
        let result = self.write_through(&buffer);
        buffer.clear();
        self.buffer = buffer;
        result
    }
}

/// Calls `sync_file_range` with `flags`. Unlike fsync, it does not persist metadata such as the file's
/// length.
fn sync_range(file: &File, start: u64, end: u64, flags: u32) -> io::Result<()> {
    // SAFETY: the call takes only integers, no pointers, and borrowing `file` keeps the descriptor open.
    let result = unsafe {
        libc::sync_file_range(file.as_raw_fd(), start as libc::off64_t, (end - start) as libc::off64_t, flags)
    };
    let error = io::Error::last_os_error();
    // If the file system does not support this call, the final fsync does all the work.
    let unsupported =
        [Some(libc::EINVAL), Some(libc::ENOSYS), Some(libc::ESPIPE)].contains(&error.raw_os_error());
    if result == 0 || unsupported { Ok(()) } else { Err(error) }
}

/// Fsyncs the parent directory of `path`.
fn sync_directory_of(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    sync_directory(parent.unwrap_or(Path::new(".")))
}

/// Fsyncs a directory so that its entries are durable. Succeeds on file systems that cannot fsync directories
/// and manage entries themselves (FUSE, CIFS, shared folders of virtual machines).
///
/// # Errors
/// Returns any other I/O error.
pub(crate) fn sync_directory(path: &Path) -> io::Result<()> {
    ignore_unsupported(File::open(path)?.sync_all())
}

fn ignore_unsupported(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if matches!(error.raw_os_error(), Some(libc::EINVAL | libc::EBADF)) => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_directory_fsync_is_not_an_error() {
        for (number, is_failure) in
            [(libc::EINVAL, false), (libc::EBADF, false), (libc::EIO, true), (libc::ENOSPC, true)]
        {
            assert_eq!(ignore_unsupported(Err(io::Error::from_raw_os_error(number))).is_err(), is_failure);
        }
        // Directories under /proc fail fsync with EINVAL.
        let proc_dir = Path::new("/proc/self");
        assert_eq!(File::open(proc_dir).unwrap().sync_all().unwrap_err().raw_os_error(), Some(libc::EINVAL));
        sync_directory(proc_dir).unwrap();
    }
}
