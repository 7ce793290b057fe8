//! All data of a primary, as it comes: taken in beside the data that is there.

use std::fmt;

use super::history::HistoryId;
use super::line::{Announced, LineError, read_announcement};
use super::resume::place_of;
use crate::keyspace::Keyspace;
use crate::rdb::read::{LoadOptions, Loader, RdbError};
use crate::scripts::Libraries;

/// Bytes of the mark behind an image whose length was not known when it began.
pub const MARK_BYTES: usize = 40;

/// Why an image can't be taken in.
#[derive(Debug)]
pub enum FullSyncError {
    /// The primary does not announce an image.
    Line(LineError),
    Image(RdbError),
    /// The image ends before or behind where the primary said, or another mark than that announced is behind it.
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
            Self::Image(error) => write!(f, "the primary's data can't be loaded: {error}"),
            Self::End => f.write_str("the primary's data does not end where it should"),
        }
    }
}

#[derive(Debug)]
enum State {
    Announcement(Vec<u8>),
    /// So many bytes are to come.
    Counted(u64),
    /// The image is ended by this mark, of which so much has come.
    Marked {
        mark: [u8; MARK_BYTES],
        received: Vec<u8>,
    },
    Done,
}

/// A full sync while it comes in.
pub struct FullSync {
    state: State,
    loader: Loader,
    /// What has been loaded.
    pub keyspace: Keyspace,
    /// The history that the image belongs to, and how much of its stream it has.
    pub history: HistoryId,
    pub offset: u64,
    /// The database that the stream has selected where it goes on, if the primary has said.
    pub stream_db: Option<usize>,
    /// The newest version of the shard's entry in which the data was the owner's, as the image has it; 0: unknown.
    pub version: u64,
    /// The shard whose entry that is.
    pub shard: String,
    /// Bytes that have come, and all of them if the primary has said.
    pub received_bytes: u64,
    pub total_bytes: Option<u64>,
}

// SAFETY: what the loader has built of a value lies in the keyspace beside it, which may be sent, and nothing else
// refers to it.
unsafe impl Send for FullSync {}

impl FullSync {
    /// A sync into an empty keyspace.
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

    /// Whether all has come.
    pub fn is_done(&self) -> bool {
        matches!(self.state, State::Done)
    }

    /// Take bytes in; returns how many: all of them, unless the sync is done before.
    ///
    /// # Errors
    /// See [`FullSyncError`]; the sync is of no more use.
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

    /// The libraries of functions that have come.
    pub fn take_libraries(&mut self) -> Libraries {
        Libraries::of(self.loader.take_libraries()).0
    }

    /// Give up what has come.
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

/// Free a keyspace without holding anybody up: millions of keys take seconds.
pub fn free_elsewhere(keyspace: Keyspace) {
    let freeing = std::thread::Builder::new().name("pycluster-free".to_owned());
    // A system that has no thread to give has freed it here.
    let _ = freeing.spawn(move || drop(keyspace));
}
