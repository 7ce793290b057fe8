//! Clients that wait until replicas have acknowledged their writes, or until they last on disks.

use super::Replication;
use crate::changes::{Release, UNBLOCKED};
use crate::clients::{ClientKey, Clients, Session, SessionFlags, UnwaitedWrites, Waiting};
use crate::resp::Reply;

/// What a client is answered that wants its writes on this node's disk while there is no append-only file.
pub const NO_AOF: &str = "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

/// The error for WAIT and WAITAOF on a connection whose writes belong to an earlier replication history.
const WRITES_LOST: &str =
    "NOACK a full sync has replaced this node's data since this connection's writes; they may be lost";

/// A client that waits (WAIT, WAITAOF).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaWait {
    client: ClientKey,
    /// The number of replicas that it wants, and up to where they are to have acknowledged the stream.
    wanted: i64,
    offset: u64,
    /// WAITAOF: the stream is to last on disks, and on this node's own if this is true.
    on_disk: Option<bool>,
    /// On the monotonic clock in microseconds; `None`: it waits for ever.
    deadline_us: Option<u64>,
    /// CLIENT UNBLOCK has ended it.
    released: Option<Release>,
}

/// All of them; each keeps its connection, so there are never more than clients.
#[derive(Debug, Default)]
pub struct ReplicaWaits(Vec<ReplicaWait>);

impl ReplicaWaits {
    /// The nearest deadline, on the monotonic clock in microseconds.
    #[inline]
    pub fn next_deadline_us(&self) -> Option<u64> {
        if self.0.is_empty() { None } else { self.0.iter().filter_map(|wait| wait.deadline_us).min() }
    }

    /// Number of clients that wait, and of those that do not for ever.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn deadlines_len(&self) -> usize {
        self.0.iter().filter(|wait| wait.deadline_us.is_some()).count()
    }

    /// Whether no client waits.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Forget a client; whether it waited.
    pub fn remove(&mut self, client: ClientKey) -> bool {
        let before = self.0.len();
        self.0.retain(|wait| wait.client != client);
        self.0.len() < before
    }
}

/// How far a wait has come: whether this node's file lasts up to the offset, and how many replicas have it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reached {
    pub here: bool,
    pub replicas: usize,
}

impl ReplicaWait {
    /// A wait of the client whose command is running, for its last write.
    pub fn new(session: &Session, wanted: i64, on_disk: Option<bool>, deadline_us: Option<u64>) -> Self {
        Self { client: session.key, wanted, offset: session.written_to, on_disk, deadline_us, released: None }
    }

    fn is_met(&self, reached: Reached) -> bool {
        reached.replicas as i64 >= self.wanted && (self.on_disk != Some(true) || reached.here)
    }

    /// Record that replicas have the client's writes, if that is how the wait ends.
    pub fn finish(&self, session: &mut Session, reached: Reached) {
        if reached.replicas > 0 && self.is_met(reached) {
            session.unwaited_writes = UnwaitedWrites::None;
        }
    }

    /// Write what a client is answered that has waited so long.
    pub fn answer(&self, reply: &mut Reply, reached: Reached) {
        match self.released {
            Some(Release::Error) => return reply.error(UNBLOCKED),
            Some(Release::AofOff) => return reply.error(NO_AOF),
            _ => {}
        }
        if self.on_disk.is_some() {
            reply.array(2);
            reply.integer(i64::from(reached.here));
        }
        reply.integer(reached.replicas as i64);
    }
}

impl Replication {
    /// Answer the client whose command is running if it need not, or may not, wait; let it wait otherwise.
    pub fn wait_for_replicas(
        &mut self,
        clients: &Clients,
        session: &mut Session,
        reply: &mut Reply,
        wait: ReplicaWait,
        synced: Option<u64>,
    ) {
        if session.unwaited_writes == UnwaitedWrites::Lost {
            session.unwaited_writes = UnwaitedWrites::None;
            return reply.error(WRITES_LOST);
        }
        let reached = self.reached(clients, &wait, synced);
        if wait.is_met(reached) || session.flags.contains(SessionFlags::IN_EXEC) {
            wait.finish(session, reached);
            wait.answer(reply, reached);
            return;
        }
        session.waiting = Waiting::Replicas;
        self.waits.0.push(wait);
        self.acknowledgement_wanted = true;
    }

    /// How far a wait has come; `synced`: up to where the append-only file lasts, if it can be loaded.
    fn reached(&self, clients: &Clients, wait: &ReplicaWait, synced: Option<u64>) -> Reached {
        if wait.on_disk.is_some() {
            let here = synced.is_some_and(|synced| synced >= wait.offset);
            Reached { here, replicas: self.syncs(clients, wait.offset) }
        } else {
            Reached { here: false, replicas: self.acknowledgements(clients, wait.offset) }
        }
    }

    /// Take the waits that are over, with how far they have come.
    pub fn take_ended_waits(
        &mut self,
        clients: &Clients,
        synced: Option<u64>,
        now_us: u64,
    ) -> Vec<(ClientKey, ReplicaWait, Reached)> {
        let mut ended = Vec::new();
        let waits = std::mem::take(&mut self.waits.0);
        for wait in waits {
            let reached = self.reached(clients, &wait, synced);
            if wait.released.is_some()
                || wait.is_met(reached)
                || wait.deadline_us.is_some_and(|deadline_us| deadline_us <= now_us)
            {
                ended.push((wait.client, wait, reached));
            } else {
                self.waits.0.push(wait);
            }
        }
        ended
    }

    /// Have the wait of the client with this id ended (CLIENT UNBLOCK); whether it waits for replicas, or for a disk.
    pub fn release_wait(&mut self, clients: &Clients, id: u64, release: Release) -> bool {
        let is_client = |key: ClientKey| clients.get(key).is_some_and(|client| client.session.id == id);
        let mut waits = self.waits.0.iter_mut();
        let Some(wait) = waits.find(|wait| wait.released.is_none() && is_client(wait.client)) else {
            return false;
        };
        wait.released = Some(release);
        self.acknowledged = true;
        true
    }

    /// The append-only file has been switched off: end the waits for it.
    pub fn release_aof_waits(&mut self) {
        for wait in self.waits.0.iter_mut().filter(|wait| wait.on_disk == Some(true)) {
            wait.released = Some(Release::AofOff);
        }
        self.acknowledged = true;
    }

    /// Take all clients that wait.
    pub fn take_waits(&mut self) -> Vec<ClientKey> {
        std::mem::take(&mut self.waits.0).into_iter().map(|wait| wait.client).collect()
    }
}
