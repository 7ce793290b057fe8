//! Tracks which replicas are up to date. A replica is up to date while it has at least what this node had one
//! second ago.
//!
//! The link state is irrelevant: a connected replica may be lagging, and a briefly disconnected one still has
//! its data.
//!
//! The primary samples its offset ten times per second, and polls lagging replicas, but not while there are
//! no writes.

use std::collections::VecDeque;

use super::Replication;
use super::log::Log;
use super::stream::write_command;
use super::upstream::ReplicationEvent;
use crate::clients::{Clients, ReplicaLink, ReplicaState, Session};

/// A replica is up to date while it has at least what its primary had this long ago. Must match
/// `pycluster.cluster.copies`.
pub const IN_SYNC_LAG_MAX_MS: u64 = 1_000;
/// Replicas acknowledge every second. A replica that is silent for longer than this may be dead, even if its
/// link is open.
const ACK_TIMEOUT_US: u64 = 3_000_000;
/// Minimum interval between samples of this node's offset.
const SAMPLE_INTERVAL_US: u64 = 90_000;
/// Minimum interval between acknowledgement requests while a replica is behind.
const GETACK_INTERVAL_US: u64 = 190_000;
/// A longer gap between ticks means that this node was stalled, and acknowledgements may still be unread.
const TICK_GAP_US_MAX: u64 = 200_000;

/// The last known state of a disconnected replica.
#[derive(Clone, Debug, PartialEq, Eq)]
struct DisconnectedReplica {
    run_id: Vec<u8>,
    acknowledged: u64,
    last_ack_us: u64,
}

/// This node's recent offsets, and the replicas that have reached them. Times are in microseconds and exclude
/// stalls of this node.
#[derive(Debug, Default)]
pub struct ReplicaProgress {
    awake_us: u64,
    pub last_tick_us: u64,
    last_getack_us: u64,
    /// Samples of `(time, end offset of the data)`. The oldest is the offset that a replica must have
    /// reached.
    offset_samples: VecDeque<(u64, u64)>,
    /// The range of offsets that contains only heartbeats and other commands that carry no data.
    non_data_range: (u64, u64),
    /// The sorted run ids of the up-to-date replicas.
    up_to_date: Vec<Vec<u8>>,
    /// The up-to-date replicas whose link is down.
    disconnected: Vec<DisconnectedReplica>,
    /// The highest offset of a checkpoint that was reported as durable.
    pub(crate) checkpoint_offset: u64,
}

impl ReplicaProgress {
    /// Returns the offset that a replica must have reached to replace this node after a crash. A replica that
    /// was not yet in sync may be up to date and still lack a durable checkpoint.
    pub(crate) fn required_offset(&self) -> u64 {
        self.sampled_offset().max(self.checkpoint_offset)
    }

    /// Returns the offset that a replica must have reached to be up to date.
    fn sampled_offset(&self) -> u64 {
        self.offset_samples.front().map_or(0, |(_, offset)| *offset)
    }

    /// Returns the run ids of the up-to-date replicas.
    pub fn up_to_date(&self) -> &[Vec<u8>] {
        &self.up_to_date
    }

    /// Returns the current time on the clock used for [`ReplicaLink::acknowledged_us`].
    pub fn now_us(&self) -> u64 {
        self.awake_us
    }

    /// Returns whether a replica is up to date.
    pub(crate) fn is_up_to_date(&self, link: &ReplicaLink) -> bool {
        link.state == ReplicaState::Online
            && link
                .acknowledged_us
                .is_some_and(|last_ack_us| self.meets_lag_limit(link.acknowledged, last_ack_us))
    }

    fn meets_lag_limit(&self, acknowledged: u64, last_ack_us: u64) -> bool {
        acknowledged >= self.sampled_offset() && self.awake_us - last_ack_us <= ACK_TIMEOUT_US
    }

    /// Returns the end offset of the stream, excluding trailing commands that carry no data.
    fn data_end_offset(&self, log: &Log) -> u64 {
        if log.end() == self.non_data_range.1 { self.non_data_range.0 } else { log.end() }
    }

    /// Appends a command that carries no data, such as a heartbeat.
    pub(crate) fn append_control_command(&mut self, log: &mut Log, args: &[&[u8]]) {
        let mut bytes = Vec::new();
        write_command(&mut bytes, args.iter().copied());
        let data_end = self.data_end_offset(log);
        log.append(&bytes);
        self.non_data_range = (data_end, log.end());
    }

    /// Resets the tracking after the data has been replaced.
    pub fn reset(&mut self) {
        let (awake_us, last_tick_us) = (self.awake_us, self.last_tick_us);
        *self = Self {
            awake_us,
            last_tick_us,
            up_to_date: std::mem::take(&mut self.up_to_date),
            ..Self::default()
        };
    }

    fn tick(&mut self, now_us: u64, gap_us_max: u64, log: &Log) {
        self.awake_us += now_us.saturating_sub(self.last_tick_us).min(gap_us_max);
        self.last_tick_us = self.last_tick_us.max(now_us);
        if self
            .offset_samples
            .back()
            .is_none_or(|(sampled_us, _)| self.awake_us - sampled_us >= SAMPLE_INTERVAL_US)
        {
            self.offset_samples.push_back((self.awake_us, self.data_end_offset(log)));
        }
        let cutoff_us = self.awake_us.saturating_sub(IN_SYNC_LAG_MAX_MS * 1_000);
        while self.offset_samples.get(1).is_some_and(|(sampled_us, _)| *sampled_us <= cutoff_us) {
            self.offset_samples.pop_front();
        }
    }
}

impl Replication {
    /// Samples the offset, requests acknowledgements if a replica is behind, and updates the up-to-date set.
    /// Call `hz` times per second.
    pub fn update_progress(&mut self, clients: &mut Clients, log: &Log, hz: i64, now_us: u64) {
        let interval_us = 1_000_000 / hz.clamp(1, 500) as u64;
        let progress = &mut self.progress;
        progress.tick(now_us, TICK_GAP_US_MAX.max(2 * interval_us), log);
        if progress.awake_us - progress.last_getack_us >= GETACK_INTERVAL_US {
            progress.last_getack_us = progress.awake_us;
            let end = progress.data_end_offset(log);
            let lacks_data = |link: &ReplicaLink| {
                link.state == ReplicaState::Online && link.uses_psync && link.acknowledged < end
            };
            if self.replicas(clients).any(|(_, link)| lacks_data(link)) {
                self.acknowledgement_wanted = true;
            }
        }
        self.record_lagging(clients, now_us);
        self.update_up_to_date_set(clients);
    }

    /// Records the time at which each replica started lagging.
    fn record_lagging(&self, clients: &mut Clients, now_us: u64) {
        let progress = &self.progress;
        for key in &self.replicas {
            let Some(client) = clients.get_mut(*key) else { continue };
            let Some(link) = client.session.replica.as_deref_mut() else { continue };
            let is_behind =
                link.state == ReplicaState::Online && link.uses_psync && !progress.is_up_to_date(link);
            link.behind_since_us = is_behind.then(|| link.behind_since_us.unwrap_or(now_us));
        }
    }

    /// Recomputes the set of up-to-date replicas.
    fn update_up_to_date_set(&mut self, clients: &Clients) {
        let progress = &self.progress;
        let connected = self
            .replicas(clients)
            .filter(|(_, link)| !link.run_id.is_empty() && progress.is_up_to_date(link));
        let mut up_to_date: Vec<Vec<u8>> = connected.map(|(_, link)| link.run_id.clone()).collect();
        let mut disconnected = progress.disconnected.clone();
        disconnected.retain(|replica| {
            !up_to_date.contains(&replica.run_id)
                && progress.meets_lag_limit(replica.acknowledged, replica.last_ack_us)
        });
        up_to_date.extend(disconnected.iter().map(|replica| replica.run_id.clone()));
        up_to_date.sort_unstable();
        up_to_date.dedup();
        self.progress.disconnected = disconnected;
        if up_to_date != self.progress.up_to_date {
            self.progress.up_to_date = up_to_date;
            self.queue_event(ReplicationEvent::UpToDateSetChanged);
        }
    }

    /// Adds the replica that has just sent an acknowledgement to the up-to-date set, if it qualifies.
    pub fn mark_up_to_date(&mut self, session: &Session) {
        let Some(link) = &session.replica else { return };
        let progress = &mut self.progress;
        if link.run_id.is_empty() || !progress.is_up_to_date(link) {
            return;
        }
        if let Err(index) = progress.up_to_date.binary_search(&link.run_id) {
            progress.up_to_date.insert(index, link.run_id.clone());
            self.queue_event(ReplicationEvent::UpToDateSetChanged);
        }
    }

    /// Remembers a replica whose link has closed. It still has its data and is expected to reconnect.
    pub(crate) fn record_disconnect(&mut self, session: &Session) {
        let Some(link) = &session.replica else { return };
        let progress = &mut self.progress;
        if let Some(last_ack_us) = link.acknowledged_us.filter(|_| progress.up_to_date.contains(&link.run_id))
        {
            let replica = DisconnectedReplica {
                run_id: link.run_id.clone(),
                acknowledged: link.acknowledged,
                last_ack_us,
            };
            progress.disconnected.retain(|other| other.run_id != replica.run_id);
            progress.disconnected.push(replica);
        }
    }
}
