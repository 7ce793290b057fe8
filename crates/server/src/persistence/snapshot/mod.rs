//! Delivers snapshots of the keyspace to a file or to replicas.
//!
//! The keyspace serializes the snapshot (the store's `keyspace/snapshot.rs`). `server/snapshots/` runs that
//! work in time slices granted by a [`Pacer`] and passes the output to a [`Sink`]. At most one snapshot is in
//! progress at a time.

mod buffered;
mod checksum;
mod file;
mod overrun;
mod pacer;
mod replicas;
mod save;
mod spill;

pub(crate) use buffered::BufferedSnapshot;
pub use file::remove_stale_files;
pub(crate) use file::{FileSettings, FileSink};
pub(crate) use overrun::OverrunLimit;
pub(crate) use pacer::Pacer;
pub(crate) use replicas::{Framing, ReplicaSink};
pub use save::SaveError;
pub(crate) use save::SaveState;

use std::sync::Arc;

use pycluster_system::clock::{Now, monotonic_us};
use pycluster_system::waker::Waker;

use crate::clients::{ClientKey, Clients, WaitReason};
use crate::persistence::disk::{Disk, RDB_FILE_MEMORY_BYTES};

/// The destination of a snapshot.
#[derive(Debug)]
pub enum Sink {
    File(FileSink),
    Replicas(ReplicaSink),
}

/// The reason for taking a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The RDB file: `SAVE`, `BGSAVE`, a save point or shutdown.
    Save,
    /// The base of the append-only file.
    Rewrite,
    /// A full sync of replicas.
    Sync,
}

/// The snapshot in progress.
#[derive(Debug)]
pub struct RunningSnapshot {
    pub purpose: Purpose,
    pub(crate) sink: Sink,
    /// The start time, on the monotonic clock.
    pub started_us: u64,
    /// True once all keys are serialized. The sink has yet to confirm completion.
    pub complete: bool,
}

impl RunningSnapshot {
    /// Creates the state of a snapshot that starts now.
    pub fn new(purpose: Purpose, sink: Sink) -> Self {
        Self { purpose, sink, started_us: monotonic_us(), complete: false }
    }

    /// Returns true if this is a full sync that has been queued completely.
    pub(crate) fn is_finished_sync(&self) -> bool {
        matches!(&self.sink, Sink::Replicas(replicas) if replicas.has_ended())
    }

    /// Returns the elapsed seconds if this snapshot is for a full sync.
    pub(crate) fn sync_elapsed_s(&self, now: Now) -> Option<i64> {
        let elapsed_us = now.monotonic_us.saturating_sub(self.started_us);
        (self.purpose == Purpose::Sync).then_some((elapsed_us / 1_000_000) as i64)
    }
}

/// The node's snapshot state: the running snapshot, the disk thread and the pacer.
#[derive(Debug)]
pub struct Snapshots {
    pub running: Option<RunningSnapshot>,
    pub disk: Disk,
    /// Wakes the data thread on behalf of the threads that write files.
    pub(crate) waker: Option<Arc<Waker>>,
    pub(crate) pacer: Pacer,
    pub(crate) overrun_limit: OverrunLimit,
    /// Clients whose commands are blocked until a large value has been serialized.
    pub(crate) waiting: Vec<ClientKey>,
    /// When the shared links of proxies among them stop waiting, on the monotonic clock.
    pub shared_link_deadline_us: Option<u64>,
}

impl Snapshots {
    /// Creates the idle state. `waker` is signalled when the disk thread has reports.
    pub fn new(waker: Option<Arc<Waker>>) -> Self {
        Self {
            running: None,
            disk: Disk::new("pycluster-image", waker.clone()),
            waker,
            pacer: Pacer::default(),
            overrun_limit: OverrunLimit::default(),
            waiting: Vec::new(),
            shared_link_deadline_us: None,
        }
    }

    /// Returns the snapshot bytes that are queued or buffered for the disk or for replicas.
    pub(crate) fn pending_bytes(&self) -> u64 {
        let buffered_bytes = match self.running.as_ref().map(|running| &running.sink) {
            Some(Sink::Replicas(replicas)) => replicas.buffered_bytes(),
            Some(Sink::File(_)) => RDB_FILE_MEMORY_BYTES,
            None => 0,
        };
        self.disk.pending_bytes() + buffered_bytes
    }

    /// Registers a client that is blocked until a large value has been serialized.
    pub fn add_waiter(&mut self, client: ClientKey) {
        self.waiting.push(client);
    }

    /// Resumes the clients that are blocked until a large value is serialized or a key is migrated.
    pub fn release_waiters(&mut self, clients: &mut Clients) {
        self.shared_link_deadline_us = None;
        for key in std::mem::take(&mut self.waiting) {
            if let Some(client) = clients.get_mut(key)
                && client.session.waiting == WaitReason::Snapshot
            {
                client.session.waiting = WaitReason::No;
                clients.schedule_processing(key);
            }
        }
    }
}

impl Default for Snapshots {
    fn default() -> Self {
        Self::new(None)
    }
}
