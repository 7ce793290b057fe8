//! Sends a snapshot to replicas in a diskless full sync.

use std::io;
use std::sync::Arc;

use pycluster_store::rdb::Piece;
use pycluster_system::log_lines;

use super::checksum::StreamChecksum;
use crate::clients::{Client, ClientKey, Clients, ReplicaLink, ReplicaState, SessionFlags};

/// Backpressure threshold: the walk pauses while this many bytes are queued for the slowest replica.
const UNSENT_BYTES_MAX: usize = 4 << 20;

/// Maximum size of a snapshot that is buffered in order to send its length first. Larger datasets require
/// replicas that support an EOF marker.
const BUFFERED_BYTES_MAX: usize = 256 << 20;

/// A snapshot sink that writes to replica connections.
#[derive(Debug)]
pub struct ReplicaSink {
    pub replicas: Vec<ClientKey>,
    pub(crate) framing: Framing,
    /// `None` if the snapshot ends with zeros, which disable the verification.
    checksum: Option<StreamChecksum>,
}

/// How the end of the snapshot is indicated to the replicas.
#[derive(Debug)]
pub(crate) enum Framing {
    /// An EOF marker follows the snapshot.
    EofMarker(String),
    /// The length precedes the snapshot. Used for tools that have not sent `REPLCONF CAPA EOF`.
    Length(BufferedSnapshot),
}

/// A snapshot that is held in memory until it is complete.
#[derive(Debug, Default)]
pub(crate) struct BufferedSnapshot {
    pieces: Vec<Arc<Vec<u8>>>,
    bytes: usize,
    /// The memory used by the pieces that are not shared with the keyspace.
    allocated_bytes: usize,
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
        Self { replicas, framing, checksum: has_checksum.then(StreamChecksum::default) }
    }

    /// Adds up to `budget_bytes` of queued output to the checksum. Returns false if there was none to add.
    pub fn advance_checksum(&mut self, budget_bytes: usize) -> bool {
        let Some(checksum) = self.checksum.as_mut().filter(|checksum| checksum.is_behind()) else {
            return false;
        };
        checksum.advance(budget_bytes);
        true
    }

    /// Returns true if the walk must pause until a replica's socket drains.
    pub fn is_full(&self, clients: &Clients) -> bool {
        self.connected_replicas(clients).any(|client| client.reply.queue.len() >= UNSENT_BYTES_MAX)
    }

    /// Returns the snapshot bytes that are buffered until the length is known.
    pub fn buffered_bytes(&self) -> u64 {
        match &self.framing {
            Framing::EofMarker(_) => 0,
            Framing::Length(buffered) => buffered.allocated_bytes as u64,
        }
    }

    /// Returns the replicas that are still connected.
    fn connected_replicas<'s>(&'s self, clients: &'s Clients) -> impl Iterator<Item = &'s Client> {
        self.replicas.iter().filter_map(|key| clients.get(*key))
    }

    /// Queues part of the snapshot for the replicas.
    ///
    /// # Errors
    /// Fails if all replicas have disconnected or the snapshot is too large to buffer.
    pub fn write(&mut self, clients: &mut Clients, pieces: Vec<Piece>) -> io::Result<()> {
        for piece in pieces {
            if let (Piece::Bytes(chunk), Framing::Length(buffered)) = (&piece, &mut self.framing) {
                buffered.allocated_bytes += chunk.bytes.capacity();
            }
            match piece {
                Piece::Bytes(chunk) => {
                    let bytes = Arc::new(chunk.bytes);
                    self.send(clients, &bytes);
                    // Copied bytes are checksummed immediately. Only shared strings are deferred.
                    self.advance_checksum(bytes.len());
                }
                Piece::Shared(string) => {
                    self.send(clients, &Arc::new(Piece::length_prefix(&string).as_bytes().to_vec()));
                    self.send(clients, &string);
                }
            }
        }
        if self.connected_replicas(clients).next().is_none() {
            return Err(io::Error::other("all replicas have disconnected"));
        }
        if let Framing::Length(buffered) = &self.framing
            && buffered.bytes > BUFFERED_BYTES_MAX
        {
            let reason = "there is too much data for replicas that have not sent REPLCONF CAPA EOF";
            log_lines::add(reason);
            return Err(io::Error::other(reason));
        }
        Ok(())
    }

    fn send(&mut self, clients: &mut Clients, bytes: &Arc<Vec<u8>>) {
        if let Some(checksum) = &mut self.checksum {
            checksum.push(bytes);
        }
        match &mut self.framing {
            Framing::EofMarker(_) => self.queue(clients, bytes),
            Framing::Length(buffered) => {
                buffered.bytes += bytes.len();
                buffered.pieces.push(Arc::clone(bytes));
            }
        }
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

    /// Queues the end of the snapshot. The replication stream follows once a replica has loaded the snapshot.
    pub fn end(&mut self, clients: &mut Clients, now_us: u64) {
        let checksum = self.checksum.take().map_or(0, StreamChecksum::finish);
        self.send(clients, &Arc::new(checksum.to_le_bytes().to_vec()));
        match &mut self.framing {
            Framing::EofMarker(marker) => {
                let marker = Arc::new(std::mem::take(marker).into_bytes());
                self.queue(clients, &marker);
            }
            Framing::Length(buffered) => {
                let buffered = std::mem::take(buffered);
                self.queue(clients, &Arc::new(format!("${}\r\n", buffered.bytes).into_bytes()));
                buffered.pieces.iter().for_each(|piece| self.queue(clients, piece));
            }
        }
        for key in &self.replicas {
            let Some(client) = clients.get_mut(*key) else { continue };
            let Some(link) = &mut client.session.replica else { continue };
            link.state = ReplicaState::Loading;
            link.last_seen_us = now_us;
            if link.snapshot_only {
                client.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
            }
        }
    }

    /// Aborts the full sync by disconnecting the replicas, which then reconnect.
    pub fn abandon(&self, clients: &mut Clients) {
        for key in &self.replicas {
            clients.kill(*key);
        }
    }
}
