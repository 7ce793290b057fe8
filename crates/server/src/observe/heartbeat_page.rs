//! The heartbeat page: shared memory that the host's bus reads. It needs no messages and outlives the
//! process.
//!
//! It shows whether the event loop advances. After a crash, it shows which command was running and how far
//! the replication stream had advanced.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::ptr::NonNull;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use pycluster_protocol::Registry;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};

/// The fields that a node writes to the page, in native (little-endian) byte order.
#[repr(C, align(64))]
#[derive(Debug, Default)]
struct Heartbeat {
    /// Incremented at the start and end of each event-loop iteration, so it is odd while the node is working.
    turns: AtomicU64,
    /// The id of the most recently started command plus one, or 0 between iterations.
    command: AtomicU64,
    /// The end offset of the replication stream.
    stream_end: AtomicU64,
    /// The offset that a replica must have reached to be up to date.
    up_to_date_offset: AtomicU64,
    /// 1 if the most recently started command has finished, and otherwise 0.
    is_command_finished: AtomicU64,
}

/// The size of the fields. The names of all commands follow them in the file, one per line.
const HEARTBEAT_BYTES: usize = size_of::<Heartbeat>();

/// The memory that holds a node's heartbeat. Other processes can read it once they have the file descriptor.
#[derive(Debug)]
pub struct HeartbeatPage {
    heartbeat: NonNull<Heartbeat>,
    /// `None` until the page is shared. Until then, `heartbeat` points to a heap allocation.
    file: Option<OwnedFd>,
}

// SAFETY: the page contains only atomics, which any thread may write, and this value owns the mapping or
// allocation.
unsafe impl Send for HeartbeatPage {}

impl Default for HeartbeatPage {
    fn default() -> Self {
        Self { heartbeat: NonNull::from(Box::leak(Box::default())), file: None }
    }
}

impl HeartbeatPage {
    /// Moves the page into a memfd, so that writes never block on disk, and returns its descriptor. The names
    /// of `commands` follow the heartbeat fields.
    ///
    /// # Errors
    /// Shared memory can't be allocated.
    pub fn share_via_memfd(&mut self, commands: &Registry) -> io::Result<BorrowedFd<'_>> {
        if self.file.is_none() {
            let mut file = File::from(memfd_create("pycluster-life", MemfdFlags::CLOEXEC)?);
            file.write_all(&[0; HEARTBEAT_BYTES])?;
            for spec in commands.all() {
                writeln!(file, "{}", spec.name)?;
            }
            let (access, flags) = (ProtFlags::READ | ProtFlags::WRITE, MapFlags::SHARED);
            // SAFETY: the kernel chooses the address of the new mapping, so it cannot overlap existing
            // memory.
            let mapped = unsafe { mmap(std::ptr::null_mut(), HEARTBEAT_BYTES, access, flags, &file, 0) }?;
            if let Some(heartbeat) = NonNull::new(mapped.cast()) {
                *self = Self { heartbeat, file: Some(file.into()) };
            }
        }
        self.file.as_ref().map(AsFd::as_fd).ok_or_else(|| io::ErrorKind::OutOfMemory.into())
    }

    fn heartbeat(&self) -> &Heartbeat {
        // SAFETY: `heartbeat` points to a mapping or leaked box that lives as long as `self`, and is large
        // enough and suitably aligned. Every bit pattern is valid for atomics, and the file is never
        // truncated.
        unsafe { self.heartbeat.as_ref() }
    }

    /// Marks the start of an event-loop iteration.
    pub fn begin_turn(&self) {
        self.heartbeat().turns.store(self.heartbeat().turns.load(Relaxed) | 1, Relaxed);
    }

    /// Marks the end of an event-loop iteration and publishes the stream offset.
    pub fn end_turn(&self, stream_end: u64) {
        let heartbeat = self.heartbeat();
        heartbeat.command.store(0, Relaxed);
        heartbeat.stream_end.store(stream_end, Relaxed);
        heartbeat.turns.store((heartbeat.turns.load(Relaxed) | 1).wrapping_add(1), Relaxed);
    }

    /// Publishes the offset that a replica must have reached to be up to date.
    pub(crate) fn set_up_to_date_offset(&self, up_to_date_offset: u64) {
        let heartbeat = self.heartbeat();
        // The stream can grow between iterations, and the bus limits this offset to the stream's end.
        heartbeat.stream_end.store(heartbeat.stream_end.load(Relaxed).max(up_to_date_offset), Relaxed);
        heartbeat.up_to_date_offset.store(up_to_date_offset, Relaxed);
    }

    /// Publishes the id of the command that is starting.
    #[inline]
    pub fn begin_command(&self, id: usize) {
        let heartbeat = self.heartbeat();
        heartbeat.command.store(id as u64 + 1, Relaxed);
        heartbeat.is_command_finished.store(0, Relaxed);
    }

    /// Marks the most recently started command as finished, so that a later crash is not attributed to it.
    #[inline]
    pub fn end_command(&self) {
        self.heartbeat().is_command_finished.store(1, Relaxed);
    }
}

impl Drop for HeartbeatPage {
    fn drop(&mut self) {
        let heartbeat = self.heartbeat.as_ptr();
        // SAFETY: `heartbeat` came from `mmap` with this size if there is a file, and from `Box::leak`
        // otherwise. No references to it outlive `self`.
        unsafe {
            if self.file.is_some() {
                let _ = munmap(heartbeat.cast(), HEARTBEAT_BYTES);
            } else {
                drop(Box::from_raw(heartbeat));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn shared_file_exposes_current_command_and_stream_offset() {
        let mut page = HeartbeatPage::default();
        let file = File::from(
            page.share_via_memfd(&Registry::new(std::iter::empty())).unwrap().try_clone_to_owned().unwrap(),
        );
        let read = || {
            let mut bytes = [0; 32];
            file.read_exact_at(&mut bytes, 0).unwrap();
            std::array::from_fn(|index| u64::from_ne_bytes(bytes[index * 8..][..8].try_into().unwrap()))
        };
        page.begin_turn();
        page.begin_command(6);
        assert_eq!(read(), [1, 7, 0, 0]);
        page.set_up_to_date_offset(90);
        page.end_turn(99);
        assert_eq!(read(), [2, 0, 99, 90]);
    }
}
