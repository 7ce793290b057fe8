//! WAIT and WAITAOF: clients blocked until their writes are acknowledged by replicas or fsynced.

use pycluster_resp::Reply;

use super::Replication;
use crate::changes::{UNBLOCKED_ERROR, UnblockReason};
use crate::clients::{ClientKey, Clients, Session, SessionFlags, UnconfirmedWrites, WaitReason};

/// The error for a WAITAOF that requires a local fsync while the AOF is disabled.
pub const AOF_DISABLED_ERROR: &str =
    "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

/// The error for WAIT and WAITAOF on a connection whose writes belong to an earlier replication history.
const WRITES_LOST_ERROR: &str =
    "NOACK a full sync has replaced this node's data since this connection's writes; they may be lost";

/// A client blocked in WAIT or WAITAOF.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaWait {
    client: ClientKey,
    /// The required number of replicas, which must acknowledge the stream up to `offset`.
    required_replicas: i64,
    offset: u64,
    /// `Some` for WAITAOF, which waits for fsyncs. True if a local fsync is required too.
    on_disk: Option<bool>,
    /// The deadline in microseconds on the monotonic clock, or `None` to wait forever.
    deadline_us: Option<u64>,
    /// Set if the wait was ended early, for example by CLIENT UNBLOCK.
    released: Option<UnblockReason>,
}

/// All pending waits. Each blocks its connection, so there is at most one per client.
#[derive(Debug, Default)]
pub struct ReplicaWaits(Vec<ReplicaWait>);

impl ReplicaWaits {
    /// Returns the earliest deadline, in microseconds on the monotonic clock.
    #[inline]
    pub fn next_deadline_us(&self) -> Option<u64> {
        if self.0.is_empty() { None } else { self.0.iter().filter_map(|wait| wait.deadline_us).min() }
    }

    /// Returns the number of blocked clients.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn deadline_count(&self) -> usize {
        self.0.iter().filter(|wait| wait.deadline_us.is_some()).count()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes a client's wait. Returns whether it had one.
    pub fn remove(&mut self, client: ClientKey) -> bool {
        let before = self.0.len();
        self.0.retain(|wait| wait.client != client);
        self.0.len() < before
    }
}

/// The progress of a wait: whether the local AOF is durable up to its offset, and how many replicas have
/// reached that offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitProgress {
    pub(crate) is_local_durable: bool,
    pub replicas: usize,
}

impl ReplicaWait {
    /// Creates a wait for the last write of the client whose command is running.
    pub fn new(
        session: &Session,
        required_replicas: i64,
        on_disk: Option<bool>,
        deadline_us: Option<u64>,
    ) -> Self {
        Self {
            client: session.key,
            required_replicas,
            offset: session.write_offset,
            on_disk,
            deadline_us,
            released: None,
        }
    }

    fn is_satisfied(&self, progress: WaitProgress) -> bool {
        progress.replicas as i64 >= self.required_replicas
            && (self.on_disk != Some(true) || progress.is_local_durable)
    }

    /// Records that the client's writes are replicated, if the wait was satisfied by at least one replica.
    pub fn finish(&self, session: &mut Session, progress: WaitProgress) {
        if progress.replicas > 0 && self.is_satisfied(progress) {
            session.unconfirmed_writes = UnconfirmedWrites::None;
        }
    }

    /// Writes the reply of a finished wait.
    pub fn write_reply(&self, reply: &mut Reply, progress: WaitProgress) {
        match self.released {
            Some(UnblockReason::Error) => return reply.error(UNBLOCKED_ERROR),
            Some(UnblockReason::AofOff) => return reply.error(AOF_DISABLED_ERROR),
            _ => {}
        }
        if self.on_disk.is_some() {
            reply.array(2);
            reply.integer(i64::from(progress.is_local_durable));
        }
        reply.integer(progress.replicas as i64);
    }
}

impl Replication {
    /// Replies to the running client immediately if the wait is satisfied or blocking is not allowed.
    /// Otherwise blocks the client.
    pub fn wait_for_replicas(
        &mut self,
        clients: &Clients,
        session: &mut Session,
        reply: &mut Reply,
        wait: ReplicaWait,
        synced: Option<u64>,
    ) {
        if session.unconfirmed_writes == UnconfirmedWrites::Lost {
            session.unconfirmed_writes = UnconfirmedWrites::None;
            return reply.error(WRITES_LOST_ERROR);
        }
        let progress = self.progress(clients, &wait, synced);
        if wait.is_satisfied(progress) || session.flags.contains(SessionFlags::IN_EXEC) {
            wait.finish(session, progress);
            wait.write_reply(reply, progress);
            return;
        }
        session.waiting = WaitReason::Replicas;
        self.waits.0.push(wait);
        self.acknowledgement_wanted = true;
    }

    /// Returns the progress of a wait. `synced` is the offset up to which the AOF is durable, or `None` if
    /// the AOF is not loadable.
    fn progress(&self, clients: &Clients, wait: &ReplicaWait, synced: Option<u64>) -> WaitProgress {
        if wait.on_disk.is_some() {
            let is_local_durable = synced.is_some_and(|synced| synced >= wait.offset);
            WaitProgress { is_local_durable, replicas: self.count_fsynced(clients, wait.offset) }
        } else {
            WaitProgress { is_local_durable: false, replicas: self.count_acknowledged(clients, wait.offset) }
        }
    }

    /// Takes the finished waits, each with its progress.
    pub fn take_ended_waits(
        &mut self,
        clients: &Clients,
        synced: Option<u64>,
        now_us: u64,
    ) -> Vec<(ClientKey, ReplicaWait, WaitProgress)> {
        let mut ended = Vec::new();
        let waits = std::mem::take(&mut self.waits.0);
        for wait in waits {
            let progress = self.progress(clients, &wait, synced);
            if wait.released.is_some()
                || wait.is_satisfied(progress)
                || wait.deadline_us.is_some_and(|deadline_us| deadline_us <= now_us)
            {
                ended.push((wait.client, wait, progress));
            } else {
                self.waits.0.push(wait);
            }
        }
        ended
    }

    /// Ends the wait of the client with this id (CLIENT UNBLOCK). Returns whether it was blocked in WAIT or
    /// WAITAOF.
    pub(crate) fn release_wait(&mut self, clients: &Clients, id: u64, release: UnblockReason) -> bool {
        let is_client = |key: ClientKey| clients.get(key).is_some_and(|client| client.session.id == id);
        let mut waits = self.waits.0.iter_mut();
        let Some(wait) = waits.find(|wait| wait.released.is_none() && is_client(wait.client)) else {
            return false;
        };
        wait.released = Some(release);
        self.acks_changed = true;
        true
    }

    /// Ends the waits for a local fsync, because the AOF has been disabled.
    pub(crate) fn release_aof_waits(&mut self) {
        for wait in self.waits.0.iter_mut().filter(|wait| wait.on_disk == Some(true)) {
            wait.released = Some(UnblockReason::AofOff);
        }
        self.acks_changed = true;
    }

    /// Removes all waits and returns their clients.
    pub(crate) fn take_waits(&mut self) -> Vec<ClientKey> {
        std::mem::take(&mut self.waits.0).into_iter().map(|wait| wait.client).collect()
    }
}
