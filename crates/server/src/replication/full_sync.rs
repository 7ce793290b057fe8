//! The replica's side of a full sync: receives the primary's snapshot while the old data stays in place.
//!
//! The snapshot goes into a second keyspace or, if both copies would not fit, into a file.

use std::fmt;
use std::io;
use std::thread::JoinHandle;

use pycluster_resp::parse_i64;
use pycluster_store::keyspace::Keyspace;
use pycluster_store::rdb::read::{LoadOptions, LoadTarget, LoadedKey, Loader, RdbError};
use pycluster_system::spare_memory::SpareMemory;

use super::history::ReplicationId;
use super::snapshot_framing::Framing;
use super::snapshot_header::HeaderError;
use super::sync_capacity::SyncCapacity;
use super::sync_file::{Phase, SyncFile};
use crate::scripts::Libraries;

/// The length of the snapshot prefix that contains the replication position and the primary's memory usage.
const PREFIX_BYTES: usize = 4 << 10;
/// The interval, in bytes, at which spare memory is measured while a second keyspace grows.
const MEMORY_CHECK_BYTES: u64 = 1 << 20;

const HOST_FULL_MESSAGE: &str =
    "this host ran out of memory during the full sync, which is retried until you delete keys or add memory";

/// An error while receiving a snapshot.
#[derive(Debug)]
pub enum FullSyncError {
    /// The primary did not send a valid snapshot header.
    Header(HeaderError),
    Snapshot(RdbError),
    /// The snapshot's length or EOF marker does not match its header.
    EndMismatch,
    /// There is no space for the snapshot, as the message explains.
    NoSpace(String),
    /// The file for the snapshot could not be written.
    File(io::Error),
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
            Self::NoSpace(message) => f.write_str(message),
            Self::File(error) => write!(
                f,
                "cannot write the primary's snapshot to the data directory: {error}; the old data is kept, and the \
                 full sync is retried"
            ),
        }
    }
}

/// The destination of the incoming snapshot.
#[derive(Debug)]
enum Destination {
    /// Buffers the start of the snapshot, in case the destination turns out to be a file.
    Undecided(Vec<u8>),
    /// Continues to buffer while the file is being created, which may fail.
    Creating(Vec<u8>, SyncFile),
    Memory,
    File(SyncFile),
}

/// A full sync that is being received.
pub struct FullSync {
    framing: Framing,
    destination: Destination,
    loader: Loader,
    /// The data loaded so far.
    pub keyspace: Keyspace,
    /// The replication id of the snapshot. `offset` is its position in that stream.
    pub replication_id: ReplicationId,
    pub offset: u64,
    /// Whether the handshake has identified the primary as pycluster, which its snapshot does not.
    pub is_from_pycluster: bool,
    /// Whether the primary is a node of the same cluster, whose snapshots this node can always load.
    pub(crate) is_from_member: bool,
    pub(crate) capacity: SyncCapacity,
    /// Bytes of the snapshot received so far.
    pub received_bytes: u64,
}

// SAFETY: the loader's partially built value lives in `keyspace`, which is `Send` and moves with it. Nothing
// else refers to that value.
unsafe impl Send for FullSync {}

impl FullSync {
    /// Starts a full sync into an empty keyspace.
    pub fn new(options: LoadOptions, keyspace: Keyspace, replication_id: ReplicationId, offset: u64) -> Self {
        Self {
            framing: Framing::Header(Vec::new()),
            destination: Destination::Undecided(Vec::new()),
            loader: Loader::new(options),
            keyspace,
            replication_id,
            offset,
            is_from_pycluster: false,
            is_from_member: false,
            capacity: SyncCapacity::default(),
            received_bytes: 0,
        }
    }

    /// Returns whether the complete snapshot has been received.
    pub fn is_done(&self) -> bool {
        matches!(self.framing, Framing::Done)
    }

    /// Returns whether the sync waits for its file. No input may be read meanwhile, and a received snapshot is not
    /// complete yet. [`FullSync::feed`] checks the file's progress, also without input.
    pub fn waits_for_disk(&self) -> bool {
        match &self.destination {
            Destination::Creating(..) => true,
            Destination::File(file) => file.is_behind(),
            Destination::Undecided(_) | Destination::Memory => false,
        }
    }

    /// Returns the snapshot's size, if the header gave one.
    pub fn total_bytes(&self) -> Option<u64> {
        match self.framing {
            Framing::LengthPrefixed { total_bytes, .. } => Some(total_bytes),
            _ => None,
        }
    }

    /// Returns the database selected in the stream at the snapshot's offset, if the snapshot specifies it.
    pub fn stream_db(&self) -> Option<usize> {
        self.aux_number(b"repl-stream-db").and_then(|db| usize::try_from(db).ok())
    }

    /// Consumes input and returns the number of bytes used, which is all of them unless the snapshot ends
    /// earlier.
    ///
    /// # Errors
    /// See [`FullSyncError`]. The sync cannot continue after an error.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<usize, FullSyncError> {
        let mut at = 0;
        while at < bytes.len() && !self.is_done() {
            let (consumed, payload) = self.framing.advance(&bytes[at..])?;
            at += consumed;
            self.receive(&payload)?;
        }
        if self.is_done() && self.parses_input() && !self.loader.is_finished() {
            return Err(FullSyncError::EndMismatch);
        }
        self.poll_file()?;
        Ok(at)
    }

    /// Takes the file that has received the snapshot, if there is one. `keyspace` does not have the data then.
    pub(crate) fn take_file(&mut self) -> Option<SyncFile> {
        match std::mem::replace(&mut self.destination, Destination::Memory) {
            Destination::File(file) => Some(file),
            _ => None,
        }
    }

    /// Makes [`FullSync::feed`] expect exactly `total_bytes` of a snapshot, without a header.
    pub(crate) fn skip_header(&mut self, total_bytes: u64) {
        self.framing = Framing::LengthPrefixed { total_bytes, remaining_bytes: total_bytes };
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

    /// Returns whether the input is parsed. On its way to a file, another server's snapshot is parsed too, so that
    /// the old data is never dropped for a snapshot that cannot be loaded.
    fn parses_input(&self) -> bool {
        !(self.is_from_member && matches!(self.destination, Destination::File(_)))
    }

    fn receive(&mut self, bytes: &[u8]) -> Result<(), FullSyncError> {
        let previous_bytes = self.received_bytes;
        self.received_bytes += bytes.len() as u64;
        if !bytes.is_empty() && self.parses_input() {
            let consumed = match self.destination {
                Destination::File(_) => self.loader.feed(bytes, &mut Discard(&mut self.keyspace))?,
                _ => self.loader.feed(bytes, &mut self.keyspace)?,
            };
            if consumed < bytes.len() {
                return Err(FullSyncError::EndMismatch);
            }
        }
        match &mut self.destination {
            Destination::Undecided(prefix) => {
                prefix.extend_from_slice(bytes);
                if prefix.len() >= PREFIX_BYTES {
                    let prefix = std::mem::take(prefix);
                    self.destination = self.choose_destination(prefix)?;
                }
            }
            Destination::Creating(prefix, _) => prefix.extend_from_slice(bytes),
            Destination::File(file) => file.write(bytes.to_vec()),
            Destination::Memory => {
                let is_due = previous_bytes / MEMORY_CHECK_BYTES < self.received_bytes / MEMORY_CHECK_BYTES;
                if is_due && self.capacity.has_old_data() && SpareMemory::read().spare_bytes() == 0 {
                    let message = self.capacity.describe_shortage("memory ran short during the transfer");
                    return Err(FullSyncError::NoSpace(message));
                }
                if is_due && self.is_from_member && SpareMemory::read().with_half_reserve().spare_bytes() == 0
                {
                    return Err(FullSyncError::NoSpace(HOST_FULL_MESSAGE.to_owned()));
                }
            }
        }
        Ok(())
    }

    fn choose_destination(&self, prefix: Vec<u8>) -> Result<Destination, FullSyncError> {
        if self.is_from_member {
            self.capacity
                .check_host(self.new_bytes(), SpareMemory::read())
                .map_err(FullSyncError::NoSpace)?;
        }
        let file = self.capacity.choose_file(self.new_bytes()).map_err(FullSyncError::NoSpace)?;
        Ok(file.map_or(Destination::Memory, |file| Destination::Creating(prefix, file)))
    }

    /// Follows the progress of the file's thread.
    fn poll_file(&mut self) -> Result<(), FullSyncError> {
        if matches!(self.destination, Destination::Undecided(_) | Destination::Memory) {
            return Ok(());
        }
        let new_bytes = self.new_bytes();
        self.destination = match std::mem::replace(&mut self.destination, Destination::Memory) {
            Destination::Creating(prefix, mut file) => match poll_with_fallback(&mut file, new_bytes) {
                Ok(Phase::Creating) => Destination::Creating(prefix, file),
                Ok(_) => {
                    file.write(prefix);
                    Destination::File(file)
                }
                Err(error) => {
                    self.capacity.fall_back_to_memory(new_bytes, &error).map_err(FullSyncError::NoSpace)?;
                    Destination::Memory
                }
            },
            destination => destination,
        };
        let is_done = self.is_done();
        if let Destination::File(file) = &mut self.destination {
            if is_done {
                file.finish();
            }
            poll_with_fallback(file, new_bytes).map_err(FullSyncError::File)?;
        }
        Ok(())
    }

    /// Returns the memory that the new data needs.
    fn new_bytes(&self) -> u64 {
        self.capacity.estimate_bytes(self.aux_number(b"used-mem"))
    }

    fn aux_number(&self, name: &[u8]) -> Option<u64> {
        self.loader.aux_value(name).and_then(parse_i64).and_then(|number| u64::try_from(number).ok())
    }
}

impl fmt::Debug for FullSync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FullSync {{ {:?}, {:?} }}", self.framing, self.loader)
    }
}

/// Returns the phase of a file. A stalled disk is an error if memory can hold the `new_bytes` instead.
fn poll_with_fallback(file: &mut SyncFile, new_bytes: u64) -> io::Result<Phase> {
    let phase = file.poll()?;
    if file.check_stall() && new_bytes <= SpareMemory::read().spare_bytes() {
        return Err(io::Error::new(io::ErrorKind::TimedOut, "the disk is stalled"));
    }
    Ok(phase)
}

/// A load target that removes each key as soon as it is stored.
struct Discard<'a>(&'a mut Keyspace);

impl LoadTarget for Discard<'_> {
    fn keyspace(&mut self) -> &mut Keyspace {
        self.0
    }

    fn on_key_loaded(&mut self, key: &LoadedKey<'_>) {
        let hashed = self.0.hash_key(key.key);
        self.0.database_mut(key.db).remove(&hashed);
        while self.0.free_step(usize::MAX) {}
    }
}

/// Drops a keyspace on a background thread, because that can take seconds.
pub(crate) fn free_in_background<T: Send + 'static>(value: T) -> Option<JoinHandle<()>> {
    let builder = std::thread::Builder::new().name("pycluster-free".to_owned());
    // If the thread can't be spawned, the closure is dropped and frees the value here.
    builder.spawn(move || drop(value)).ok()
}
