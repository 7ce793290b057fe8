//! A tap on the replication stream. It copies the changes made in migrating slots, for the target node.

use std::sync::Arc;

use pycluster_protocol::{CommandSpec, Registry, first_key_position};
use pycluster_resp::frames::bulk_strings;
use pycluster_resp::slot::{SlotSet, key_slot};
use pycluster_store::keyspace::Item;
use pycluster_store::once::message::is_update_for;

use super::stream::write_command;

/// A chunk of output for the target node.
#[derive(Clone, Debug)]
pub enum Chunk {
    Bytes(Vec<u8>),
    /// A large value, shared instead of copied.
    Shared(Arc<Vec<u8>>),
}

impl Chunk {
    /// Returns the chunk's memory, including spare capacity. A shared value is counted even if a key also holds it.
    pub(crate) fn allocated_bytes(&self) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes.capacity() as u64,
            Self::Shared(bytes) => bytes.len() as u64,
        }
    }
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Shared(bytes) => bytes,
        }
    }
}

/// Captures the commands that change keys in `slots`.
///
/// The export writes its own commands to the same buffer, so the commands that create a key precede the first
/// change to that key.
#[derive(Debug)]
pub struct Tap {
    commands: &'static Registry,
    /// The slots whose changes are captured.
    pub slots: SlotSet,
    /// The database that the output has selected on the target.
    db: usize,
    /// Completed chunks of output, which precede `current`.
    chunks: Vec<Chunk>,
    /// The chunk that is being written.
    pub current: Vec<u8>,
    /// The total size of all chunks ever completed.
    finished_bytes: u64,
    /// The size of the chunks that are still in `chunks`.
    chunks_bytes: u64,
    /// The memory of those chunks, including spare capacity.
    chunks_allocated_bytes: u64,
    /// Whether a FLUSHALL or FLUSHDB was seen, which affects more than these slots.
    pub is_flushed: bool,
}

impl Tap {
    /// Creates a tap without slots.
    pub fn new(commands: &'static Registry) -> Self {
        Self {
            commands,
            slots: SlotSet::default(),
            db: 0,
            chunks: Vec::new(),
            current: Vec::new(),
            finished_bytes: 0,
            chunks_bytes: 0,
            chunks_allocated_bytes: 0,
            is_flushed: false,
        }
    }

    /// Returns the total number of bytes ever captured or written.
    pub fn total_bytes(&self) -> u64 {
        self.finished_bytes + self.current.len() as u64
    }

    /// Returns the number of bytes that [`Tap::take`] would return.
    pub(crate) fn pending_bytes(&self) -> u64 {
        self.chunks_bytes + self.current.len() as u64
    }

    /// Returns the memory of the pending output, including spare capacity.
    pub(crate) fn allocated_bytes(&self) -> u64 {
        self.chunks_allocated_bytes + self.current.capacity() as u64
    }

    /// Appends a command.
    pub fn write(&mut self, args: &[&[u8]]) {
        write_command(&mut self.current, args.iter().copied());
    }

    /// Makes the following commands apply to database `db`. A connection starts in database 0, so a target
    /// with a single database gets no SELECT unless the slots have keys elsewhere.
    pub fn select(&mut self, db: usize) {
        if std::mem::replace(&mut self.db, db) != db {
            self.write(&[b"SELECT", itoa::Buffer::new().format(db).as_bytes()]);
        }
    }

    /// Appends shared bytes without copying them.
    pub(crate) fn write_shared(&mut self, bytes: &Arc<Vec<u8>>) {
        self.finish_chunk();
        self.push(Chunk::Shared(Arc::clone(bytes)));
    }

    fn finish_chunk(&mut self) {
        if !self.current.is_empty() {
            let current = std::mem::take(&mut self.current);
            self.push(Chunk::Bytes(current));
        }
    }

    fn push(&mut self, chunk: Chunk) {
        let bytes = chunk.as_ref().len() as u64;
        self.finished_bytes += bytes;
        self.chunks_bytes += bytes;
        self.chunks_allocated_bytes += chunk.allocated_bytes();
        self.chunks.push(chunk);
    }

    /// Takes the output produced since the last call.
    pub fn take(&mut self) -> Vec<Chunk> {
        self.finish_chunk();
        (self.chunks_bytes, self.chunks_allocated_bytes) = (0, 0);
        std::mem::take(&mut self.chunks)
    }

    /// Captures a stream command for database `db` if its key is in one of the slots.
    pub(super) fn capture(&mut self, db: usize, command: &[u8]) {
        let mut args = bulk_strings(command);
        let Some(name) = args.next() else { return };
        let Some(entry) = self.commands.find(name) else { return };
        if entry.spec.name == "echo" {
            // An ECHO may carry the memcached metadata of a key, or the record of an idempotency token.
            let message = args.next().unwrap_or_default();
            let key = Item::decode_record(message).map(|(_, key)| key);
            if key.is_some_and(|key| self.slots.contains(key_slot(key))) {
                self.select(db);
                self.current.extend_from_slice(command);
            } else if is_update_for(message, &self.slots) {
                self.current.extend_from_slice(command);
            }
            return;
        }
        let spec = match entry.spec.subcommands_count {
            0 => Some(entry.spec),
            _ => bulk_strings(command)
                .nth(1)
                .and_then(|name| self.commands.find_subcommand(entry, name))
                .map(|e| e.spec),
        };
        let Some(spec) = spec else { return };
        // All keys of a command are in one slot. Commands without keys affect the whole node.
        let Some(key) = first_key_position(spec).and_then(|index| bulk_strings(command).nth(index)) else {
            self.is_flushed |= is_flush(spec);
            return;
        };
        if self.slots.contains(key_slot(key)) {
            self.select(db);
            self.current.extend_from_slice(command);
        }
    }
}

fn is_flush(spec: &CommandSpec) -> bool {
    matches!(spec.name, "flushall" | "flushdb")
}
