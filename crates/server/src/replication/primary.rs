//! The primary's side of replication: its replicas, their lag and their acknowledgements.

use std::time::Duration;

use pycluster_system::tcp_liveness::silence;

use super::{Log, Replication};
use crate::clients::{Client, ClientKey, Clients, ReplicaLink, ReplicaState, Session, SessionFlags};

/// An upper bound on the stream bytes that socket buffers hold, and that a reset of the link discards.
const IN_FLIGHT_BYTES_MAX: u64 = 8 << 20;
/// A replica acknowledges every second, so a longer silence indicates a partition.
const PARTITION_SILENCE: Duration = Duration::from_secs(2);
/// How long the stream is retained for a replica whose stale link has closed after a partition.
const RECONNECT_GRACE_US: u64 = 2_000_000;

/// The part of the stream that is retained for a replica that is about to reconnect.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReconnectHold {
    pub offset: u64,
    pub until_us: u64,
}

/// Returns the offset from which a replica may need the stream. A remote replica resets a stalled link, and
/// then requests the bytes that were in flight again.
pub(crate) fn retention_offset(link: &ReplicaLink, flags: SessionFlags) -> u64 {
    if flags.contains(SessionFlags::REMOTE) {
        link.acknowledged.clamp(link.position.saturating_sub(IN_FLIGHT_BYTES_MAX), link.position)
    } else {
        link.position
    }
}

/// Updates how many bytes of the stream have yet to be sent to a replica.
pub fn update_unsent_bytes(link: &mut ReplicaLink, log: &Log) {
    let reads_log = link.needs_log_retention();
    link.unsent_bytes = if reads_log { log.end().saturating_sub(link.position) } else { 0 };
    link.excess_bytes = if reads_log { log.bytes_excluding_largest(link.position) } else { 0 };
}

impl Replication {
    /// Iterates over the replicas and their links, except a replica whose command is currently running.
    pub fn replicas<'c>(&self, clients: &'c Clients) -> impl Iterator<Item = (&'c Client, &'c ReplicaLink)> {
        let found = self.replicas.iter().filter_map(|key| clients.get(*key));
        found.filter_map(|client| Some((client, client.session.replica.as_deref()?)))
    }

    /// Counts the replicas that are up to date and have acknowledged within `min-replicas-max-lag`.
    pub fn count_good_replicas(&self, clients: &Clients, lag_max_s: u64, now_us: u64) -> usize {
        let good = |link: &ReplicaLink| {
            self.progress.is_up_to_date(link) && (lag_max_s == 0 || link.lag_s(now_us) <= lag_max_s)
        };
        self.replicas(clients).filter(|(_, link)| good(link)).count()
    }

    /// Counts the up-to-date replicas that have acknowledged the stream up to `offset`.
    pub fn count_acknowledged(&self, clients: &Clients, offset: u64) -> usize {
        let has_reached =
            |link: &ReplicaLink| self.progress.is_up_to_date(link) && link.acknowledged >= offset;
        self.replicas(clients).filter(|(_, link)| has_reached(link)).count()
    }

    /// Counts the replicas that have fsynced the stream up to `offset`.
    pub(crate) fn count_fsynced(&self, clients: &Clients, offset: u64) -> usize {
        let has_reached = |link: &ReplicaLink| link.state == ReplicaState::Online && link.fsynced >= offset;
        self.replicas(clients).filter(|(_, link)| has_reached(link)).count()
    }

    /// Registers a client as a replica.
    pub fn add_replica(&mut self, session: &mut Session, state: ReplicaState, position: u64, now_us: u64) {
        let link = session.replica.get_or_insert_default();
        link.state = state;
        link.position = position;
        link.last_seen_us = now_us;
        link.waiting_since_us = now_us;
        session.flags.insert(SessionFlags::REPLICA);
        if self.replicas.is_empty() {
            // The first heartbeat is due one period from now, even if no tick has run yet.
            self.last_ping_us = now_us;
        }
        self.replicas.push(session.key);
        self.has_waiting_replicas |= state == ReplicaState::Waiting;
    }

    /// Disconnects the links that a reconnecting replica has abandoned. They would count as further replicas,
    /// and could hold up the snapshot that the new link needs.
    pub fn close_stale_links(&self, clients: &mut Clients, session: &Session) {
        let Some(new) = session.replica.as_deref() else { return };
        let Some(address) = new.listening_address(&session.address) else { return };
        let is_stale = |(client, link): &(&Client, &ReplicaLink)| {
            // Standalone replicas behind NAT can have the same address.
            (!new.run_id.is_empty() && link.run_id == new.run_id)
                || (link.listening_address(&client.session.address).as_ref() == Some(&address)
                    && silence(&client.socket) >= PARTITION_SILENCE)
        };
        let stale: Vec<_> = self.replicas(clients).filter(is_stale).map(|(client, _)| client.key).collect();
        stale.into_iter().for_each(|key| close_replica(clients, key));
    }

    /// Closes the connections that have received this node's data version and have yet to send PSYNC.
    pub(crate) fn close_handshakes(clients: &mut Clients) {
        let has_version = |client: &&Client| {
            !client.session.flags.contains(SessionFlags::REPLICA)
                && client.session.replica.as_ref().is_some_and(|link| !link.run_id.is_empty())
        };
        let keys: Vec<_> = clients.others().filter(has_version).map(|client| client.key).collect();
        keys.into_iter().for_each(|key| clients.kill(key));
    }

    /// Unregisters a replica whose connection is closing.
    pub fn remove_replica(&mut self, session: &Session, now_us: u64) {
        if session.flags.contains(SessionFlags::REPLICA) {
            if let Some(link) = session.replica.as_ref().filter(|link| link.is_receiving_snapshot())
                && !session.flags.contains(SessionFlags::KILLED)
                && let Some(server) = link.listening_address(&session.address)
            {
                self.full_sync_backoff.record_failure(&server, now_us);
            }
            if let Some(link) = session.replica.as_ref().filter(|link| link.state == ReplicaState::Online)
                && session.flags & (SessionFlags::REMOTE | SessionFlags::KILLED) == SessionFlags::REMOTE
                && Duration::from_micros(now_us.saturating_sub(link.last_seen_us)) >= PARTITION_SILENCE
            {
                let offset = retention_offset(link, session.flags).min(self.held_offset(now_us));
                self.reconnect_hold = Some(ReconnectHold { offset, until_us: now_us + RECONNECT_GRACE_US });
            }
            self.replicas.retain(|key| *key != session.key);
            self.record_disconnect(session);
            self.no_replicas_since_us = now_us;
            self.acks_changed = true;
        }
    }

    /// Returns the offset from which the stream is retained for reconnecting replicas, or `u64::MAX`.
    #[inline]
    pub(crate) fn held_offset(&self, now_us: u64) -> u64 {
        self.reconnect_hold.filter(|hold| now_us < hold.until_us).map_or(u64::MAX, |hold| hold.offset)
    }

    /// Disconnects all replicas, which then reconnect and request a partial resync.
    pub(crate) fn close_replicas(&self, clients: &mut Clients) {
        self.replicas.iter().for_each(|key| close_replica(clients, *key));
    }
}

fn close_replica(clients: &mut Clients, key: ClientKey) {
    // Until the connection is closed, the replica's offsets must not confirm any more writes.
    if let Some(link) = clients.get_mut(key).and_then(|client| client.session.replica.as_mut()) {
        (link.acknowledged, link.fsynced) = (0, 0);
    }
    clients.kill(key);
}
