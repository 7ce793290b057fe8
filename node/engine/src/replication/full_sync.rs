//! The replica's side of a full sync: loads the primary's snapshot into a second keyspace while the old data
//! stays in place.

use std::fmt;

use super::history::HistoryId;
use super::line::{Announced, LineError, read_announcement};
use super::resume::place_of;
use crate::keyspace::Keyspace;
use crate::rdb::read::{LoadOptions, Loader, RdbError};
use crate::scripts::Libraries;

/// The length of the EOF marker that ends a snapshot of unknown size.
pub const MARK_BYTES: usize = 40;

/// An error while receiving a snapshot.
#[derive(Debug)]
pub enum FullSyncError {
    /// The primary did not send a valid snapshot header.
    Line(LineError),
    Image(RdbError),
    /// The snapshot's length or EOF marker does not match its header.
    End,
}

impl From<LineError> for FullSyncError {
    fn from(error: LineError) -> Self {
        Self::Line(error)
    }
}

impl From<RdbError> for FullSyncError {
    fn from(error: RdbError) -> Self {
        Self::Image(error)
    }
}

impl fmt::Display for FullSyncError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(error) => error.fmt(f),
            Self::Image(error) => write!(f, "cannot load the primary's snapshot: {error}"),
            Self::End => {
                f.write_str("the primary's snapshot does not match its announced length or EOF marker")
            }
        }
    }
}

#[derive(Debug)]
enum State {
    Announcement(Vec<u8>),
    /// The number of bytes remaining.
    Counted(u64),
    /// The snapshot ends with `mark`, of which the prefix `received` has arrived.
    Marked {
        mark: [u8; MARK_BYTES],
        received: Vec<u8>,
    },
    Done,
}

/// A full sync that is being received.
pub struct FullSync {
    state: State,
    loader: Loader,
    /// The data loaded so far.
    pub keyspace: Keyspace,
    /// The replication id of the snapshot. `offset` is its position in that stream.
    pub history: HistoryId,
    pub offset: u64,
    /// The database selected in the stream at that offset, if the snapshot specifies it.
    pub stream_db: Option<usize>,
    /// The data version stored in the snapshot, or 0 if unknown.
    pub version: u64,
    /// The shard that `version` refers to.
    pub shard: String,
    /// Bytes received so far. `total_bytes` is the snapshot's size, if the header gave one.
    pub received_bytes: u64,
    pub total_bytes: Option<u64>,
}

// SAFETY: the loader's partially built value lives in `keyspace`, which is `Send` and moves with it. Nothing
// else refers to that value.
unsafe impl Send for FullSync {}

impl FullSync {
    /// Starts a full sync into an empty keyspace.
    pub fn new(options: LoadOptions, keyspace: Keyspace, history: HistoryId, offset: u64) -> Self {
        Self {
            state: State::Announcement(Vec::new()),
            loader: Loader::new(options),
            keyspace,
            history,
            offset,
            stream_db: None,
            version: 0,
            shard: String::new(),
            received_bytes: 0,
            total_bytes: None,
        }
    }

    /// Returns whether the complete snapshot has been received.
    pub fn is_done(&self) -> bool {
        matches!(self.state, State::Done)
    }

    /// Consumes input and returns the number of bytes used, which is all of them unless the snapshot ends
    /// earlier.
    ///
    /// # Errors
    /// See [`FullSyncError`]. The sync cannot continue after an error.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<usize, FullSyncError> {
        let mut at = 0;
        while at < bytes.len() && !self.is_done() {
            at += self.step(&bytes[at..])?;
        }
        if self.is_done() {
            self.loader.log_skipped("full sync");
            let value = self.loader.aux_value(b"repl-stream-db");
            let text = value.and_then(|value| std::str::from_utf8(value).ok());
            self.stream_db = text.and_then(|text| text.parse().ok());
            if let Some(place) = place_of(&self.loader) {
                (self.version, self.shard) = (place.version, place.shard);
            }
        }
        Ok(at)
    }

    fn step(&mut self, bytes: &[u8]) -> Result<usize, FullSyncError> {
        match &mut self.state {
            State::Announcement(line) => {
                let (taken, announced) = read_announcement(line, bytes)?;
                match announced {
                    None => {}
                    Some(Announced::Counted(total)) => {
                        self.total_bytes = Some(total);
                        self.state = State::Counted(total);
                    }
                    Some(Announced::Marked(mark)) => {
                        self.state = State::Marked { mark, received: Vec::new() };
                    }
                }
                Ok(taken)
            }
            State::Counted(left) => {
                let part = &bytes[..bytes.len().min(usize::try_from(*left).unwrap_or(usize::MAX))];
                let taken = self.loader.feed(part, &mut self.keyspace)?;
                self.received_bytes += part.len() as u64;
                *left -= part.len() as u64;
                if taken < part.len() || self.loader.is_finished() != (*left == 0) {
                    return Err(FullSyncError::End);
                }
                if *left == 0 {
                    self.state = State::Done;
                }
                Ok(part.len())
            }
            State::Marked { .. } if !self.loader.is_finished() => {
                let taken = self.loader.feed(bytes, &mut self.keyspace)?;
                self.received_bytes += taken as u64;
                Ok(taken)
            }
            State::Marked { mark, received } => {
                let taken = bytes.len().min(MARK_BYTES - received.len());
                received.extend_from_slice(&bytes[..taken]);
                if !mark.starts_with(received) {
                    return Err(FullSyncError::End);
                }
                if received.len() == MARK_BYTES {
                    self.state = State::Done;
                }
                Ok(taken)
            }
            State::Done => Ok(0),
        }
    }

    /// Takes the function libraries that were received.
    pub fn take_libraries(&mut self) -> Libraries {
        Libraries::of(self.loader.take_libraries()).0
    }

    /// Aborts the sync and frees the received data.
    pub fn abandon(mut self) {
        self.loader.abandon(&mut self.keyspace);
        free_elsewhere(self.keyspace);
    }
}

impl fmt::Debug for FullSync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FullSync {{ {:?}, {:?} }}", self.state, self.loader)
    }
}

/// Frees a keyspace on a background thread, because millions of keys take seconds.
pub fn free_elsewhere(keyspace: Keyspace) {
    let freeing = std::thread::Builder::new().name("pycluster-free".to_owned());
    // If the thread can't be spawned, the closure is dropped and frees the keyspace here.
    let _ = freeing.spawn(move || drop(keyspace));
}
