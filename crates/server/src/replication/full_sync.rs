//! The replica's side of a full sync: loads the primary's snapshot into a second keyspace while the old data
//! stays in place.

use std::fmt;

use pycluster_store::keyspace::Keyspace;
use pycluster_store::rdb::read::{LoadOptions, Loader, RdbError};

use super::history::ReplicationId;
use super::resume::loaded_position;
use super::snapshot_header::{HeaderError, SnapshotHeader, read_snapshot_header};
use crate::scripts::Libraries;

/// The length of the EOF marker that ends a snapshot of unknown size.
pub(crate) const EOF_MARKER_BYTES: usize = 40;

/// An error while receiving a snapshot.
#[derive(Debug)]
pub enum FullSyncError {
    /// The primary did not send a valid snapshot header.
    Header(HeaderError),
    Snapshot(RdbError),
    /// The snapshot's length or EOF marker does not match its header.
    EndMismatch,
}

impl From<HeaderError> for FullSyncError {
    fn from(error: HeaderError) -> Self {
        Self::Header(error)
    }
}

impl From<RdbError> for FullSyncError {
    fn from(error: RdbError) -> Self {
        Self::Snapshot(error)
    }
}

impl fmt::Display for FullSyncError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Header(error) => error.fmt(f),
            Self::Snapshot(error) => write!(f, "cannot load the primary's snapshot: {error}"),
            Self::EndMismatch => {
                f.write_str("the primary's snapshot does not match its announced length or EOF marker")
            }
        }
    }
}

#[derive(Debug)]
enum State {
    Header(Vec<u8>),
    /// The number of bytes remaining.
    LengthPrefixed(u64),
    /// The snapshot ends with `marker`, of which the prefix `received` has arrived.
    EofMarked {
        marker: [u8; EOF_MARKER_BYTES],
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
    pub replication_id: ReplicationId,
    pub offset: u64,
    /// The database selected in the stream at that offset, if the snapshot specifies it.
    pub stream_db: Option<usize>,
    /// The data version stored in the snapshot, or 0 if unknown.
    pub version: u64,
    /// The shard that `version` refers to.
    pub shard: String,
    /// Whether the handshake has identified the primary as pycluster, which its snapshot does not.
    pub is_from_pycluster: bool,
    /// Bytes received so far. `total_bytes` is the snapshot's size, if the header gave one.
    pub received_bytes: u64,
    pub total_bytes: Option<u64>,
}

// SAFETY: the loader's partially built value lives in `keyspace`, which is `Send` and moves with it. Nothing
// else refers to that value.
unsafe impl Send for FullSync {}

impl FullSync {
    /// Starts a full sync into an empty keyspace.
    pub fn new(options: LoadOptions, keyspace: Keyspace, replication_id: ReplicationId, offset: u64) -> Self {
        Self {
            state: State::Header(Vec::new()),
            loader: Loader::new(options),
            keyspace,
            replication_id,
            offset,
            stream_db: None,
            version: 0,
            shard: String::new(),
            is_from_pycluster: false,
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
            self.loader.log_skipped_module_data("full sync");
            let value = self.loader.aux_value(b"repl-stream-db");
            let text = value.and_then(|value| std::str::from_utf8(value).ok());
            self.stream_db = text.and_then(|text| text.parse().ok());
            if let Some(position) = loaded_position(&self.loader) {
                (self.version, self.shard) = (position.version, position.shard);
            }
        }
        Ok(at)
    }

    fn step(&mut self, bytes: &[u8]) -> Result<usize, FullSyncError> {
        match &mut self.state {
            State::Header(line) => {
                let (consumed, header) = read_snapshot_header(line, bytes)?;
                match header {
                    None => {}
                    Some(SnapshotHeader::LengthPrefixed(total)) => {
                        self.total_bytes = Some(total);
                        self.state = State::LengthPrefixed(total);
                    }
                    Some(SnapshotHeader::EofMarked(marker)) => {
                        self.state = State::EofMarked { marker, received: Vec::new() };
                    }
                }
                Ok(consumed)
            }
            State::LengthPrefixed(remaining) => {
                let part = &bytes[..bytes.len().min(usize::try_from(*remaining).unwrap_or(usize::MAX))];
                let consumed = self.loader.feed(part, &mut self.keyspace)?;
                self.received_bytes += part.len() as u64;
                *remaining -= part.len() as u64;
                if consumed < part.len() || self.loader.is_finished() != (*remaining == 0) {
                    return Err(FullSyncError::EndMismatch);
                }
                if *remaining == 0 {
                    self.state = State::Done;
                }
                Ok(part.len())
            }
            State::EofMarked { .. } if !self.loader.is_finished() => {
                let consumed = self.loader.feed(bytes, &mut self.keyspace)?;
                self.received_bytes += consumed as u64;
                Ok(consumed)
            }
            State::EofMarked { marker, received } => {
                let consumed = bytes.len().min(EOF_MARKER_BYTES - received.len());
                received.extend_from_slice(&bytes[..consumed]);
                if !marker.starts_with(received) {
                    return Err(FullSyncError::EndMismatch);
                }
                if received.len() == EOF_MARKER_BYTES {
                    self.state = State::Done;
                }
                Ok(consumed)
            }
            State::Done => Ok(0),
        }
    }

    /// Takes the function libraries that were received.
    pub fn take_libraries(&mut self) -> Libraries {
        Libraries::from_sources(self.loader.take_libraries()).0
    }

    pub(crate) fn loader(&self) -> &Loader {
        &self.loader
    }

    /// Aborts the sync and frees the received data.
    pub fn abort(mut self) {
        self.loader.abandon(&mut self.keyspace);
        free_in_background(self.keyspace);
    }
}

impl fmt::Debug for FullSync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FullSync {{ {:?}, {:?} }}", self.state, self.loader)
    }
}

/// Frees a keyspace on a background thread, because millions of keys take seconds.
pub(crate) fn free_in_background(keyspace: Keyspace) {
    let builder = std::thread::Builder::new().name("pycluster-free".to_owned());
    // If the thread can't be spawned, the closure is dropped and frees the keyspace here.
    let _ = builder.spawn(move || drop(keyspace));
}
