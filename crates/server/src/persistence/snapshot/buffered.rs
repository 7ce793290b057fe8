//! Holds a snapshot back until its length is known, for tools that have not sent `REPLCONF CAPA EOF`.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use pycluster_system::waker::Waker;

use super::spill::Spill;

/// The start of a snapshot stays in memory up to this size. The rest goes to a temporary file.
const MEMORY_BYTES_MAX: usize = 256 << 20;

/// A snapshot that is first written completely, and then read back after its length header.
#[derive(Debug)]
pub(crate) struct BufferedSnapshot {
    pieces: VecDeque<Arc<Vec<u8>>>,
    total_bytes: usize,
    memory_bytes_max: usize,
    /// The memory used by the pieces that are not shared with the keyspace.
    allocated_bytes: usize,
    directory: PathBuf,
    waker: Option<Arc<Waker>>,
    spill: Option<Spill>,
}

/// The result of [`BufferedSnapshot::read`].
#[derive(Debug)]
pub(super) enum Output {
    Bytes(Arc<Vec<u8>>),
    /// The waker is signalled when more has been read from the file.
    Pending,
    End,
}

impl BufferedSnapshot {
    /// Creates a buffer whose temporary file, if it needs one, is in `directory`.
    pub(crate) fn new(directory: PathBuf, waker: Option<Arc<Waker>>) -> Self {
        Self {
            pieces: VecDeque::new(),
            total_bytes: 0,
            memory_bytes_max: MEMORY_BYTES_MAX,
            allocated_bytes: 0,
            directory,
            waker,
            spill: None,
        }
    }

    /// Creates a buffer that never uses a file, so that reading it is never pending.
    pub(crate) fn in_memory() -> Self {
        Self { memory_bytes_max: usize::MAX, ..Self::new(PathBuf::new(), None) }
    }

    /// Appends `bytes`, which the keyspace may share.
    pub(super) fn write(&mut self, bytes: &Arc<Vec<u8>>) -> io::Result<()> {
        self.total_bytes += bytes.len();
        if self.total_bytes <= self.memory_bytes_max {
            self.pieces.push_back(Arc::clone(bytes));
            return Ok(());
        }
        match &mut self.spill {
            Some(spill) => spill.write(bytes),
            none => none.insert(Spill::start(&self.directory, self.waker.clone())?).write(bytes),
        }
    }

    /// Records that the last piece has `bytes` of memory of its own.
    pub(super) fn record_allocation(&mut self, bytes: usize) {
        if self.spill.is_none() {
            self.allocated_bytes += bytes;
        }
    }

    /// Returns the snapshot's length.
    pub(super) fn total_bytes(&self) -> usize {
        self.total_bytes
    }

    /// Returns the memory that the buffer holds.
    pub(super) fn memory_bytes(&self) -> usize {
        self.allocated_bytes + self.spill.as_ref().map_or(0, Spill::unwritten_bytes)
    }

    /// Returns true if the walk must pause until the file has caught up.
    pub(super) fn is_full(&self) -> bool {
        self.spill.as_ref().is_some_and(Spill::is_full)
    }

    /// Returns true if the next read comes from the file.
    pub(super) fn reads_from_file(&self) -> bool {
        self.pieces.is_empty() && self.spill.is_some()
    }

    /// Takes the next part of the snapshot. Nothing can be written afterwards.
    pub(super) fn read(&mut self) -> io::Result<Output> {
        if let Some(piece) = self.pieces.pop_front() {
            return Ok(Output::Bytes(piece));
        }
        self.allocated_bytes = 0;
        let Some(spill) = &mut self.spill else { return Ok(Output::End) };
        Ok(match spill.read()? {
            None => Output::Pending,
            Some(chunk) if chunk.is_empty() => Output::End,
            Some(chunk) => Output::Bytes(Arc::new(chunk)),
        })
    }
}

#[cfg(test)]
mod tests {
    use rustix::event::{PollFd, PollFlags, poll};

    use super::*;

    fn write_and_read(directory: PathBuf, pieces: &[Vec<u8>]) -> io::Result<Vec<u8>> {
        let waker = Arc::new(Waker::new()?);
        let buffer = BufferedSnapshot::new(directory, Some(Arc::clone(&waker)));
        let mut buffer = BufferedSnapshot { memory_bytes_max: 100, ..buffer };
        pieces.iter().try_for_each(|piece| buffer.write(&Arc::new(piece.clone())))?;
        let mut received = Vec::new();
        loop {
            match buffer.read()? {
                Output::Bytes(bytes) => received.extend_from_slice(&bytes),
                Output::Pending => {
                    poll(&mut [PollFd::new(&*waker, PollFlags::IN)], None)?;
                    waker.reset();
                }
                Output::End => return Ok(received),
            }
        }
    }

    #[test]
    fn snapshot_above_the_memory_limit_is_read_back_in_order() {
        let pieces = [vec![1; 60], vec![2; 60], vec![3; 1], vec![4; 6 << 20], vec![5; 7]];
        assert!(write_and_read(std::env::temp_dir(), &pieces).unwrap() == pieces.concat());
    }

    #[test]
    fn unusable_directory_fails_only_a_snapshot_that_needs_the_file() {
        let directory = || PathBuf::from("/dev/null/missing");
        assert_eq!(write_and_read(directory(), &[vec![1; 100]]).unwrap(), [1; 100]);
        let error = write_and_read(directory(), &[vec![1; 101]]).unwrap_err().to_string();
        assert!(error.starts_with("cannot use /dev/null/missing/temp-spill-"), "{error}");
    }
}
