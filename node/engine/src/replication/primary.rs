//! The primary's side of replication: its replicas, their lag and their acknowledgements.

use super::Log;
use super::Replication;
use crate::clients::{Client, Clients, ReplicaLink, ReplicaState, Session, SessionFlags};

/// Updates how many bytes of the stream have yet to be sent to a replica.
pub fn update_unsent_bytes(link: &mut ReplicaLink, log: &Log) {
    let reads_log = link.needs_log_retention();
    link.unsent_bytes = if reads_log { log.end().saturating_sub(link.position) } else { 0 };
    link.excess_bytes = if reads_log { log.bytes_excluding_largest(link.position) } else { 0 };
}

impl Replication {
    /// Schedules the plain port's settings to be sent at the end of this iteration, if they are due.
    pub fn schedule_port_settings(&mut self) {
        self.acknowledgement_wanted |= self.port_settings.is_unsent();
    }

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
    pub fn count_fsynced(&self, clients: &Clients, offset: u64) -> usize {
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
        self.replicas.push(session.key);
        self.has_waiting_replicas |= state == ReplicaState::Waiting;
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
            self.replicas.retain(|key| *key != session.key);
            self.record_disconnect(session);
            self.no_replicas_since_us = now_us;
            self.acks_changed = true;
        }
    }

    /// Disconnects all replicas, which then reconnect and request a partial resync.
    pub fn close_replicas(&self, clients: &mut Clients) {
        for key in &self.replicas {
            // Until the connection is closed, the replica's offsets must not confirm writes of the next
            // history.
            if let Some(link) = clients.get_mut(*key).and_then(|client| client.session.replica.as_mut()) {
                (link.acknowledged, link.fsynced) = (0, 0);
            }
            clients.kill(*key);
        }
    }
}
