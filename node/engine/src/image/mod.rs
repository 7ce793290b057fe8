//! Images of the keyspace on their way out: to a file, or to replicas.
//!
//! The keyspace writes an image (`keyspace/image.rs`), and `server/images/` gives it time, as a [`Pacer`] allows, and takes its
//! output to a [`Sink`]. One image is on its way at a time.

mod file;
mod pacer;
mod replicas;
mod save;

pub use file::{FileSettings, FileSink, remove_stale_files};
pub use pacer::Pacer;
pub use replicas::{BufferedImage, Framing, ReplicaSink};
pub use save::{SaveError, SaveState};

use std::sync::Arc;

use crate::clients::{ClientKey, Clients, Waiting};
use crate::clock::{Now, monotonic_us};
use crate::disk::{Disk, Waker};

/// Where an image goes.
#[derive(Debug)]
pub enum Sink {
    File(FileSink),
    Replicas(ReplicaSink),
}

/// Why there is an image on its way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The dump file: SAVE, BGSAVE, a save point, the end of the node.
    Save,
    /// The base of the append-only file.
    Rewrite,
    /// A full sync of replicas.
    Sync,
}

/// The image on its way.
#[derive(Debug)]
pub struct Running {
    pub purpose: Purpose,
    pub sink: Sink,
    /// When it was begun, on the monotonic clock.
    pub begun_us: u64,
    /// Every key has left the keyspace; the sink has yet to say that it is through.
    pub complete: bool,
}

impl Running {
    /// One that begins now.
    pub fn new(purpose: Purpose, sink: Sink) -> Self {
        Self { purpose, sink, begun_us: monotonic_us(), complete: false }
    }

    /// Seconds since it was begun, if it is for replicas.
    pub fn sync_s(&self, now: Now) -> Option<i64> {
        let elapsed_us = now.monotonic_us.saturating_sub(self.begun_us);
        (self.purpose == Purpose::Sync).then_some((elapsed_us / 1_000_000) as i64)
    }
}

/// All about images.
#[derive(Debug)]
pub struct Images {
    pub running: Option<Running>,
    pub disk: Disk,
    pub pacer: Pacer,
    /// Clients whose commands wait for a large value to be out.
    waiting: Vec<ClientKey>,
}

impl Images {
    /// No image. `waker` is woken when there are reports of files.
    pub fn new(waker: Option<Arc<Waker>>) -> Self {
        Self {
            running: None,
            disk: Disk::new("pycluster-image", waker),
            pacer: Pacer::default(),
            waiting: Vec::new(),
        }
    }

    /// Bytes of snapshots that wait for the disk, or are buffered for replicas.
    pub fn pending_bytes(&self) -> u64 {
        let buffered_bytes = match self.running.as_ref().map(|running| &running.sink) {
            Some(Sink::Replicas(replicas)) => replicas.buffered_bytes(),
            Some(Sink::File(_)) | None => 0,
        };
        self.disk.pending_bytes() + buffered_bytes
    }

    /// Let a client wait until a large value has come out.
    pub fn wait(&mut self, client: ClientKey) {
        self.waiting.push(client);
    }

    /// Let those go on who wait for a large value to be out, or for a key to have been moved.
    pub fn release_waiting(&mut self, clients: &mut Clients) {
        for key in std::mem::take(&mut self.waiting) {
            if let Some(client) = clients.get_mut(key)
                && client.session.waiting == Waiting::Image
            {
                client.session.waiting = Waiting::No;
                clients.touch(key);
            }
        }
    }
}

impl Default for Images {
    fn default() -> Self {
        Self::new(None)
    }
}
