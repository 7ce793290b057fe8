//! Sends a snapshot to replicas in a diskless full sync.

use std::io;
use std::sync::Arc;

use pycluster_store::rdb::Piece;
use pycluster_system::log_lines;

use super::buffered::{BufferedSnapshot, Output};
use super::checksum::StreamChecksum;
use crate::clients::{Client, ClientKey, Clients, ReplicaLink, ReplicaState, SessionFlags};

/// Backpressure threshold: the walk pauses while this many bytes are queued for the slowest replica.
const UNSENT_BYTES_MAX: usize = 4 << 20;

/// A snapshot sink that writes to replica connections.
#[derive(Debug)]
pub struct ReplicaSink {
    pub replicas: Vec<ClientKey>,
    pub(crate) framing: Framing,
    /// `None` if the snapshot ends with zeros, which disable the verification.
    checksum: Option<StreamChecksum>,
    stage: Stage,
}

/// How the end of the snapshot is indicated to the replicas.
#[derive(Debug)]
pub(crate) enum Framing {
    /// An EOF marker follows the snapshot.
    EofMarker(String),
    /// The length precedes the snapshot. Used for tools that have not sent `REPLCONF CAPA EOF`.
    Length(BufferedSnapshot),
}

/// The progress of [`ReplicaSink::end`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Writing,
    /// The length has been sent, and the buffered snapshot is being queued.
    SendingBuffer,
    Ended,
}

impl ReplicaSink {
    /// Creates a sink. With `rdb_checksum`, the snapshot has a checksum if any receiver may keep it as a file.
    pub(crate) fn new(
        replicas: Vec<ClientKey>,
        framing: Framing,
        clients: &Clients,
        rdb_checksum: bool,
    ) -> Self {
        let mut links = replicas.iter().filter_map(|key| clients.get(*key)?.session.replica.as_deref());
        let has_checksum = rdb_checksum && links.any(ReplicaLink::may_keep_snapshot);
        Self {
            replicas,
            framing,
            checksum: has_checksum.then(StreamChecksum::default),
            stage: Stage::Writing,
        }
    }

    /// Adds up to `budget_bytes` of queued output to the checksum. Returns false if there was none to add.
    pub fn advance_checksum(&mut self, budget_bytes: usize) -> bool {
        let Some(checksum) = self.checksum.as_mut().filter(|checksum| checksum.is_behind()) else {
            return false;
        };
        checksum.advance(budget_bytes);
        true
    }

    /// Returns true if the walk must pause until a replica's socket drains, or the buffer's file catches up.
    pub fn is_full(&self, clients: &Clients) -> bool {
        matches!(&self.framing, Framing::Length(buffered) if buffered.is_full())
            || self.has_full_queue(clients)
    }

    fn has_full_queue(&self, clients: &Clients) -> bool {
        self.connected_replicas(clients).any(|client| client.reply.queue.len() >= UNSENT_BYTES_MAX)
    }

    /// Returns the bytes that are queued for the slowest replica.
    pub(crate) fn unsent_bytes(&self, clients: &Clients) -> u64 {
        self.connected_replicas(clients).map(|client| client.reply.queue.len() as u64).max().unwrap_or(0)
    }

    /// Returns the snapshot bytes that are buffered until the length is known.
    pub fn buffered_bytes(&self) -> u64 {
        match &self.framing {
            Framing::EofMarker(_) => 0,
            Framing::Length(buffered) => buffered.memory_bytes() as u64,
        }
    }

    /// Returns the replicas that are still connected.
    fn connected_replicas<'s>(&'s self, clients: &'s Clients) -> impl Iterator<Item = &'s Client> {
        self.replicas.iter().filter_map(|key| clients.get(*key))
    }

    /// Queues part of the snapshot for the replicas.
    ///
    /// # Errors
    /// Fails if all replicas have disconnected or the snapshot cannot be buffered.
    pub fn write(&mut self, clients: &mut Clients, pieces: Vec<Piece>) -> io::Result<()> {
        for piece in pieces {
            match piece {
                Piece::Bytes(chunk) => {
                    let bytes = Arc::new(chunk.bytes);
                    self.send(clients, &bytes)?;
                    if let Framing::Length(buffered) = &mut self.framing {
                        buffered.record_allocation(bytes.capacity());
                    }
                    // Copied bytes are checksummed immediately. Only shared strings are deferred.
                    self.advance_checksum(bytes.len());
                }
                Piece::Shared(string) => {
                    self.send(clients, &Arc::new(Piece::length_prefix(&string).as_bytes().to_vec()))?;
                    self.send(clients, &string)?;
                }
            }
        }
        self.check_connected(clients)
    }

    fn check_connected(&self, clients: &Clients) -> io::Result<()> {
        if self.connected_replicas(clients).next().is_none() {
            return Err(io::Error::other("all replicas have disconnected"));
        }
        Ok(())
    }

    fn send(&mut self, clients: &mut Clients, bytes: &Arc<Vec<u8>>) -> io::Result<()> {
        if let Some(checksum) = &mut self.checksum {
            checksum.push(bytes);
        }
        match &mut self.framing {
            Framing::EofMarker(_) => self.queue(clients, bytes),
            Framing::Length(buffered) => buffered.write(bytes).inspect_err(log_buffer_error)?,
        }
        Ok(())
    }

    /// Queues `bytes` for every replica. They all share one allocation.
    fn queue(&self, clients: &mut Clients, bytes: &Arc<Vec<u8>>) {
        for key in &self.replicas {
            if let Some(client) = clients.get_mut(*key) {
                client.reply.raw_shared(bytes);
                clients.schedule_processing(*key);
            }
        }
    }

    /// Returns true once the complete snapshot has been queued.
    pub(crate) fn has_ended(&self) -> bool {
        self.stage == Stage::Ended
    }

    /// Queues the end of the snapshot. The replication stream follows once a replica has loaded the snapshot.
    /// A snapshot in a temporary file is queued at the replicas' pace, so call this until [`Self::has_ended`].
    ///
    /// # Errors
    /// Fails if the temporary file fails, or if all replicas disconnect while it is being sent.
    pub fn end(&mut self, clients: &mut Clients, now_us: u64) -> io::Result<()> {
        if self.stage == Stage::Writing {
            self.stage = Stage::SendingBuffer;
            let checksum = self.checksum.take().map_or(0, StreamChecksum::finish);
            self.send(clients, &Arc::new(checksum.to_le_bytes().to_vec()))?;
            let delimiter = match &self.framing {
                Framing::EofMarker(marker) => marker.clone(),
                Framing::Length(buffered) => format!("${}\r\n", buffered.total_bytes()),
            };
            self.queue(clients, &Arc::new(delimiter.into_bytes()));
            for key in &self.replicas {
                if let Some(link) = clients.get_mut(*key).and_then(|client| client.session.replica.as_mut()) {
                    link.awaits_snapshot_length = false;
                }
            }
        }
        if !self.queue_buffer(clients)? {
            return self.check_connected(clients);
        }
        self.stage = Stage::Ended;
        self.record_sent(clients, now_us);
        Ok(())
    }

    /// Queues as much of a buffered snapshot as possible. Returns true when nothing is left.
    fn queue_buffer(&mut self, clients: &mut Clients) -> io::Result<bool> {
        loop {
            let may_read_file = self.check_connected(clients).is_ok() && !self.has_full_queue(clients);
            let Framing::Length(buffered) = &mut self.framing else { return Ok(true) };
            if buffered.reads_from_file() && !may_read_file {
                return Ok(false);
            }
            match buffered.read().inspect_err(log_buffer_error)? {
                Output::Bytes(bytes) => self.queue(clients, &bytes),
                Output::Pending => return Ok(false),
                Output::End => return Ok(true),
            }
        }
    }

    fn record_sent(&self, clients: &mut Clients, now_us: u64) {
        for key in &self.replicas {
            let Some(client) = clients.get_mut(*key) else { continue };
            let Some(link) = &mut client.session.replica else { continue };
            link.state = ReplicaState::Loading;
            link.last_seen_us = now_us;
            if link.snapshot_only {
                client.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
            }
            clients.schedule_processing(*key);
        }
    }

    /// Aborts the full sync by disconnecting the replicas, which then reconnect.
    pub fn abandon(&self, clients: &mut Clients) {
        for key in &self.replicas {
            clients.kill(*key);
        }
    }
}

fn log_buffer_error(error: &io::Error) {
    log_lines::add(&format!(
        "a full sync without REPLCONF CAPA EOF needs disk space for its snapshot, and has failed: {error}"
    ));
}
