//! The replicas that take an image.

use crate::clients::Client;
use crate::clients::ClientKey;
use crate::clients::Clients;
use crate::clients::ReplicaState;
use crate::clients::SessionFlags;
use crate::log_lines;
use crate::rdb::Piece;
use crate::rdb::opcode::CHECKSUM_BYTES;
use std::io;
use std::sync::Arc;

/// Bytes that may wait for the slowest replica's socket before the walk waits.
const AHEAD_BYTES_MAX: usize = 4 << 20;

/// Bytes of an image that is buffered until its length is known. Who has more data is for replicas that read to a mark.
const BUFFERED_BYTES_MAX: usize = 256 << 20;

/// The replicas that take an image.
#[derive(Debug)]
pub struct ReplicaSink {
    pub replicas: Vec<ClientKey>,
    pub framing: Framing,
}

/// How replicas see where the image ends.
#[derive(Debug)]
pub enum Framing {
    /// By what stands behind it.
    Mark(String),
    /// By its length, which stands in front of it. For those that have not said that they can read to a mark: tools.
    Length(BufferedImage),
}

/// An image that is kept until it is whole.
#[derive(Debug, Default)]
pub struct BufferedImage {
    pieces: Vec<Arc<Vec<u8>>>,
    bytes: usize,
    /// Memory of the pieces that are not shared with the keyspace.
    allocated_bytes: usize,
}

impl ReplicaSink {
    /// Whether the walk has to wait for a socket.
    pub fn is_full(&self, clients: &Clients) -> bool {
        self.connected(clients).any(|client| client.reply.queue.len() >= AHEAD_BYTES_MAX)
    }

    /// Bytes of the snapshot that are held back until its length is known.
    pub fn buffered_bytes(&self) -> u64 {
        match &self.framing {
            Framing::Mark(_) => 0,
            Framing::Length(buffered) => buffered.allocated_bytes as u64,
        }
    }

    /// Those that are still connected and want it.
    fn connected<'s>(&'s self, clients: &'s Clients) -> impl Iterator<Item = &'s Client> {
        self.replicas.iter().filter_map(|key| clients.get(*key))
    }

    /// Hand a part of the image over.
    ///
    /// # Errors
    /// No replica is left, or the image is too large to be buffered.
    pub fn write(&mut self, clients: &mut Clients, pieces: Vec<Piece>) -> io::Result<()> {
        for piece in pieces {
            if let (Piece::Bytes(chunk), Framing::Length(buffered)) = (&piece, &mut self.framing) {
                buffered.allocated_bytes += chunk.bytes.capacity();
            }
            match piece {
                Piece::Bytes(chunk) => self.send(clients, &Arc::new(chunk.bytes)),
                Piece::Shared(string) => {
                    self.send(clients, &Arc::new(Piece::length_bytes(&string).as_bytes().to_vec()));
                    self.send(clients, &string);
                }
            }
        }
        if self.connected(clients).next().is_none() {
            return Err(io::Error::other("no replica is left"));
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
        match &mut self.framing {
            Framing::Mark(_) => self.queue(clients, bytes),
            Framing::Length(buffered) => {
                buffered.bytes += bytes.len();
                buffered.pieces.push(Arc::clone(bytes));
            }
        }
    }

    /// The bytes lie once, however many replicas take them.
    fn queue(&self, clients: &mut Clients, bytes: &Arc<Vec<u8>>) {
        for key in &self.replicas {
            if let Some(client) = clients.get_mut(*key) {
                client.reply.raw_shared(bytes);
                clients.touch(*key);
            }
        }
    }

    /// Hand the end over. The stream follows when they have loaded all that.
    ///
    /// # Errors
    /// No replica is left, or the image is too large to be buffered.
    pub fn end(&mut self, clients: &mut Clients, rest: Vec<Piece>, now_us: u64) -> io::Result<()> {
        self.write(clients, rest)?;
        // Zeros: there is no checksum. TCP has its own.
        self.send(clients, &Arc::new(vec![0; CHECKSUM_BYTES]));
        match &mut self.framing {
            Framing::Mark(mark) => {
                let mark = Arc::new(std::mem::take(mark).into_bytes());
                self.queue(clients, &mark);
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
            link.heard_us = now_us;
            if link.image_only {
                client.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
            }
        }
        Ok(())
    }

    /// Give the image up: the replicas come again.
    pub fn abandon(&self, clients: &mut Clients) {
        for key in &self.replicas {
            clients.kill(*key);
        }
    }
}
