//! Tracks which replicas are up to date. A replica is up to date while it has at least what this node had one
//! second ago.
//!
//! The link state is irrelevant: a connected replica may be lagging, and a briefly disconnected one still has
//! its data.

use std::collections::VecDeque;

use super::Replication;
use super::log::Log;
use super::stream::write_command;
use super::upstream::ReplicationEvent;
use crate::clients::{Clients, ReplicaLink, ReplicaState, Session};

/// A replica is up to date while it has at least what its primary had this long ago. Must match
/// `pycluster.cluster.copies`.
pub const COUNTS_WITHIN_MS: u64 = 1_000;
/// Replicas acknowledge every second. One that is silent for longer than this may be dead, even if its link
/// is open.
const SILENT_US_MAX: u64 = 3_000_000;
/// Minimum interval between samples of this node's offset.
const NOTED_EVERY_US: u64 = 90_000;
/// Minimum interval between acknowledgement requests while a replica is behind.
const ASKED_EVERY_US: u64 = 190_000;
/// A longer gap between ticks means that this node was stalled, and acknowledgements may still be unread.
const STEP_US_MAX: u64 = 200_000;

/// The last known state of a disconnected replica.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Copy {
    run_id: Vec<u8>,
    acknowledged: u64,
    heard_us: u64,
}

/// This node's recent offsets, and the replicas that have reached them. Times are in microseconds and exclude
/// stalls of this node.
#[derive(Debug, Default)]
pub struct Progress {
    awake_us: u64,
    ticked_us: u64,
    asked_us: u64,
    /// Samples of `(time, end offset of the data)`. The oldest is the offset that a replica must have
    /// reached.
    trail: VecDeque<(u64, u64)>,
    /// The range of offsets that contains only heartbeats and other commands that carry no data.
    idle: (u64, u64),
    /// The sorted run ids of the up-to-date replicas.
    counting: Vec<Vec<u8>>,
    /// The up-to-date replicas whose link is down.
    unlinked: Vec<Copy>,
}

impl Progress {
    /// Returns the offset that a replica must have reached to be up to date.
    pub fn needed(&self) -> u64 {
        self.trail.front().map_or(0, |(_, offset)| *offset)
    }

    /// Returns the run ids of the up-to-date replicas.
    pub fn counting(&self) -> &[Vec<u8>] {
        &self.counting
    }

    /// Returns the current time on the clock used for [`ReplicaLink::acknowledged_us`].
    pub fn now_us(&self) -> u64 {
        self.awake_us
    }

    /// Returns whether a replica is up to date.
    pub fn counts(&self, link: &ReplicaLink) -> bool {
        link.state == ReplicaState::Online
            && link.acknowledged_us.is_some_and(|heard_us| self.is_enough(link.acknowledged, heard_us))
    }

    fn is_enough(&self, acknowledged: u64, heard_us: u64) -> bool {
        acknowledged >= self.needed() && self.awake_us - heard_us <= SILENT_US_MAX
    }

    /// Returns the end offset of the stream, excluding trailing commands that carry no data.
    fn data_end(&self, log: &Log) -> u64 {
        if log.end() == self.idle.1 { self.idle.0 } else { log.end() }
    }

    /// Appends a command that carries no data, such as a heartbeat.
    pub fn append_idle(&mut self, log: &mut Log, words: &[&[u8]]) {
        let mut bytes = Vec::new();
        write_command(&mut bytes, words.iter().copied());
        let data_end = self.data_end(log);
        log.append(&bytes);
        self.idle = (data_end, log.end());
    }

    /// Resets the tracking after the data has been replaced.
    pub fn restart(&mut self) {
        let (awake_us, ticked_us) = (self.awake_us, self.ticked_us);
        *self = Self { awake_us, ticked_us, counting: std::mem::take(&mut self.counting), ..Self::default() };
    }

    fn tick(&mut self, now_us: u64, step_us_max: u64, log: &Log) {
        self.awake_us += now_us.saturating_sub(self.ticked_us).min(step_us_max);
        self.ticked_us = self.ticked_us.max(now_us);
        if self.trail.back().is_none_or(|(noted_us, _)| self.awake_us - noted_us >= NOTED_EVERY_US) {
            self.trail.push_back((self.awake_us, self.data_end(log)));
        }
        let enough_us = self.awake_us.saturating_sub(COUNTS_WITHIN_MS * 1_000);
        while self.trail.get(1).is_some_and(|(noted_us, _)| *noted_us <= enough_us) {
            self.trail.pop_front();
        }
    }
}

impl Replication {
    /// Samples the offset, requests acknowledgements if a replica is behind, and updates the up-to-date set.
    /// Call `hz` times per second.
    pub fn note_progress(&mut self, clients: &mut Clients, log: &Log, hz: i64, now_us: u64) {
        let interval_us = 1_000_000 / hz.clamp(1, 500) as u64;
        let progress = &mut self.progress;
        progress.tick(now_us, STEP_US_MAX.max(2 * interval_us), log);
        if progress.awake_us - progress.asked_us >= ASKED_EVERY_US {
            progress.asked_us = progress.awake_us;
            let end = progress.data_end(log);
            let lacks = |link: &ReplicaLink| {
                link.state == ReplicaState::Online && link.uses_psync && link.acknowledged < end
            };
            if self.replicas(clients).any(|(_, link)| lacks(link)) {
                self.acknowledgement_wanted = true;
            }
        }
        self.note_behind(clients, now_us);
        self.count_copies(clients);
    }

    /// Records the time at which each replica started lagging.
    fn note_behind(&self, clients: &mut Clients, now_us: u64) {
        let progress = &self.progress;
        for key in &self.replicas {
            let Some(client) = clients.get_mut(*key) else { continue };
            let Some(link) = client.session.replica.as_deref_mut() else { continue };
            let is_behind = link.state == ReplicaState::Online && link.uses_psync && !progress.counts(link);
            link.behind_since_us = is_behind.then(|| link.behind_since_us.unwrap_or(now_us));
        }
    }

    /// Recomputes the set of up-to-date replicas.
    fn count_copies(&mut self, clients: &Clients) {
        let progress = &self.progress;
        let linked =
            self.replicas(clients).filter(|(_, link)| !link.run_id.is_empty() && progress.counts(link));
        let mut counting: Vec<Vec<u8>> = linked.map(|(_, link)| link.run_id.clone()).collect();
        let mut unlinked = progress.unlinked.clone();
        unlinked.retain(|copy| {
            !counting.contains(&copy.run_id) && progress.is_enough(copy.acknowledged, copy.heard_us)
        });
        counting.extend(unlinked.iter().map(|copy| copy.run_id.clone()));
        counting.sort_unstable();
        counting.dedup();
        self.progress.unlinked = unlinked;
        if counting != self.progress.counting {
            self.progress.counting = counting;
            self.report(ReplicationEvent::CountingChanged);
        }
    }

    /// Adds the replica that has just sent an acknowledgement to the up-to-date set, if it qualifies.
    pub fn count_copy(&mut self, session: &Session) {
        let Some(link) = &session.replica else { return };
        let progress = &mut self.progress;
        if link.run_id.is_empty() || !progress.counts(link) {
            return;
        }
        if let Err(place) = progress.counting.binary_search(&link.run_id) {
            progress.counting.insert(place, link.run_id.clone());
            self.report(ReplicationEvent::CountingChanged);
        }
    }

    /// Remembers a replica whose link has closed. It still has its data and is expected to reconnect.
    pub fn unlink_copy(&mut self, session: &Session) {
        let Some(link) = &session.replica else { return };
        let progress = &mut self.progress;
        if let Some(heard_us) = link.acknowledged_us.filter(|_| progress.counting.contains(&link.run_id)) {
            let copy = Copy { run_id: link.run_id.clone(), acknowledged: link.acknowledged, heard_us };
            progress.unlinked.retain(|other| other.run_id != copy.run_id);
            progress.unlinked.push(copy);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::Now;
    use crate::server::Core;
    use crate::testing::{Host, Wire};

    /// A primary whose clock the test controls.
    struct Owner {
        host: Host,
        client: Wire,
        now_us: u64,
    }

    impl Owner {
        fn new() -> Self {
            let mut host = Host::alone();
            let Core { keyspace, server, .. } = &mut host.core;
            server.begin_backlog(keyspace);
            // Run an hour ahead, so that ticks of the real timer have no effect.
            let (client, now_us) = (host.connect(), Now::read().monotonic_us + 3_600_000_000);
            host.core.server.replication.progress.ticked_us = now_us;
            let mut owner = Self { host, client, now_us };
            owner.pass(100);
            owner
        }

        /// Connects a replica that has the complete stream.
        fn connect(&mut self, run_id: &str) -> Wire {
            let end = self.host.core.server.stream.log.end();
            self.connect_at(run_id, end)
        }

        /// Connects a replica that has the stream up to `offset`.
        fn connect_at(&mut self, run_id: &str, offset: u64) -> Wire {
            let mut wire = self.host.connect();
            let id = self.host.core.server.replication.history.id.clone();
            self.host.run(&mut wire, &format!("REPLCONF pycluster-run {run_id}"));
            let answer = self.host.run(&mut wire, &format!("PSYNC {id} {}", offset + 1));
            assert!(answer.starts_with("+CONTINUE"), "{answer}");
            self.acknowledge(&mut wire, offset);
            wire
        }

        fn acknowledge(&mut self, wire: &mut Wire, offset: u64) {
            wire.send(&format!("REPLCONF ACK {offset}"));
            self.host.turn();
        }

        /// Writes a key and returns the new end offset of the stream.
        fn write(&mut self) -> u64 {
            assert_eq!(self.host.run(&mut self.client, "SET k v"), "+OK\r\n");
            self.host.core.server.stream.log.end()
        }

        fn pass(&mut self, milliseconds: u64) {
            for _ in 0..milliseconds / 100 {
                self.now_us += 100_000;
                self.host.core.server.now.monotonic_us = self.now_us;
                let server = &mut self.host.core.server;
                let (replication, clients, log) =
                    (&mut server.replication, &mut server.clients, &server.stream.log);
                replication.note_progress(clients, log, server.config.hz, self.now_us);
            }
        }

        fn counting(&self) -> String {
            String::from_utf8(self.host.core.server.replication.progress.counting().join(&b' ')).unwrap()
        }

        fn has_news(&mut self) -> bool {
            self.host.core.server.replication.take_events().contains(&ReplicationEvent::CountingChanged)
        }
    }

    #[test]
    fn replica_is_up_to_date_while_it_lags_at_most_one_second() {
        let mut owner = Owner::new();
        owner.write();
        owner.pass(2_000);
        let mut replica = owner.connect("r");
        assert_eq!((owner.counting().as_str(), owner.has_news()), ("r", true));
        let end = owner.write();
        owner.pass(1_000);
        assert_eq!((owner.counting().as_str(), owner.has_news()), ("r", false));
        owner.pass(200);
        assert_eq!((owner.counting().as_str(), owner.has_news()), ("", true));
        assert_eq!(
            (
                owner.host.core.server.good_replicas(),
                owner.host.core.server.replication.acknowledgements(&owner.host.core.server.clients, 0)
            ),
            (0, 0)
        );
        let info = owner.host.run(&mut owner.client, "INFO replication");
        assert!(info.contains("\r\nslave0_behind:seconds=0,bytes="), "{info}");
        owner.acknowledge(&mut replica, end - 1);
        assert_eq!(owner.counting(), "");
        owner.acknowledge(&mut replica, end);
        assert_eq!((owner.counting().as_str(), owner.has_news()), ("r", true));
        assert_eq!(
            (
                owner.host.core.server.good_replicas(),
                owner.host.core.server.replication.acknowledgements(&owner.host.core.server.clients, 0)
            ),
            (1, 1)
        );
    }

    #[test]
    fn reconnecting_does_not_make_a_lagging_replica_up_to_date() {
        let mut owner = Owner::new();
        let replica = owner.connect("r");
        owner.write();
        drop(replica);
        owner.host.turn();
        owner.pass(1_000);
        assert_eq!((owner.counting().as_str(), owner.host.core.server.replication.replicas.len()), ("r", 0));
        let _replica = owner.connect_at("r", 0);
        owner.pass(200);
        assert_eq!((owner.counting().as_str(), owner.host.core.server.replication.replicas.len()), ("", 1));
    }

    #[test]
    fn silent_replica_is_not_up_to_date_even_without_writes() {
        let mut owner = Owner::new();
        let mut replica = owner.connect("r");
        drop(owner.connect("gone"));
        owner.host.turn();
        assert_eq!(owner.counting(), "gone r");
        owner.pass(2_000);
        owner.acknowledge(&mut replica, 0);
        owner.pass(1_500);
        assert_eq!(owner.counting(), "r");
        owner.pass(2_000);
        assert_eq!(owner.counting(), "");
    }

    #[test]
    fn getack_is_sent_only_while_replicas_lack_data_and_is_not_itself_data() {
        let mut owner = Owner::new();
        let mut replica = owner.connect("r");
        let questions = |owner: &mut Owner, replica: &mut Wire| {
            owner.pass(1_000);
            owner.host.turn();
            replica.received().matches("GETACK").count()
        };
        assert_eq!(questions(&mut owner, &mut replica), 0);
        let end = owner.write();
        assert_eq!(questions(&mut owner, &mut replica), 1);
        assert!(owner.host.core.server.stream.log.end() > end);
        assert_eq!(questions(&mut owner, &mut replica), 1);
        owner.acknowledge(&mut replica, end);
        assert_eq!(questions(&mut owner, &mut replica), 0);
        assert_eq!(owner.counting(), "r");
    }

    #[test]
    fn stalled_primary_does_not_mark_its_replicas_as_lagging() {
        let mut owner = Owner::new();
        let _replica = owner.connect("r");
        owner.write();
        owner.now_us += 60_000_000;
        owner.pass(500);
        assert_eq!(owner.counting(), "r");
    }
}
