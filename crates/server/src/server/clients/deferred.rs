//! Deferred replies: to writes that are not durable yet, to subscriptions that have not reached other nodes,
//! and to FLUSHALL.
//!
//! A client's replies are sent in order, so a deferred reply also holds back all later ones. Each client
//! therefore needs only a queue of marks. A mark is a position in the output and the condition for sending
//! past it.

#[cfg(test)]
mod tests;

use pycluster_resp::Reply;

use crate::clients::{
    Client, ClientKey, DeferredReply, Durability, ReachedOffsets, ReleaseCondition, Session, SessionFlags,
};
use crate::observe::Stats;
use crate::pubsub::Announcements;
use crate::server::Server;

/// How long a subscription's confirmation waits for other nodes to receive the subscription. The limit keeps
/// a hung node from blocking subscribers. It exceeds the time that a new bus waits for connecting hosts.
/// On several hosts, a longer node timeout extends it.
const SUBSCRIPTION_TIMEOUT_US: u64 = 3_000_000;

/// How long FLUSHALL waits for a dump without the flushed keys. A hung disk or another running snapshot can
/// take longer.
const SAVE_TIMEOUT_US: u64 = 5_000_000;

/// Maximum number of timed-out replies handled before other clients are served again.
pub const TIMEOUTS_PER_STEP_MAX: usize = 1_000;

/// The clients that have deferred replies.
#[derive(Debug, Default)]
pub struct DeferredClients {
    clients: Vec<ClientKey>,
    /// A lower bound on the deadlines of each client's first deferred reply, in microseconds on the monotonic
    /// clock.
    next_deadline_us: Option<u64>,
    /// The durable AOF offset at the last check.
    durable_offset: u64,
    /// The last subscription batch that all other nodes had received at the last check.
    confirmed_subscriptions: u64,
    /// The number of finished saves at the last check.
    finished_saves: u64,
    /// The highest offset of this history that has reached the configured durability, paired with that
    /// durability level. A confirmed change stays confirmed when its replicas disconnect: failover never
    /// promotes a node that lacks the change.
    pub(super) confirmed: (u64, Durability),
    /// Whether `consistency` was `acks_changed` when the settings were last applied.
    pub(super) is_acknowledged: bool,
    /// The highest offset of this history that a replica has reported as fsynced.
    pub fsynced_on_replica: u64,
}

impl DeferredClients {
    /// Returns the time of the next timeout check, in microseconds on the monotonic clock.
    #[inline]
    pub fn next_deadline_us(&self) -> Option<u64> {
        // Without clients the deadline is stale, and would wake the node repeatedly.
        if self.clients.is_empty() { None } else { self.next_deadline_us }
    }

    pub(super) fn push(&mut self, session: &mut Session, mark: DeferredReply) {
        session.deferred.push(mark);
        if !session.deferred.listed {
            session.deferred.listed = true;
            self.clients.push(session.key);
        }
        self.lower_deadline(mark.deadline_us);
    }

    fn lower_deadline(&mut self, deadline_us: Option<u64>) {
        self.next_deadline_us = [self.next_deadline_us, deadline_us].into_iter().flatten().min();
    }
}

impl Client {
    /// Handles up to `expired_max` timed-out replies, and returns their number. Unconfirmed replies are
    /// replaced by NOACK errors, and replies to subscriptions and FLUSHALL are released.
    fn expire_deferred_replies(
        &mut self,
        now_us: u64,
        reached: &ReachedOffsets,
        expired_max: usize,
        timeout_ms: i64,
        stats: &mut Stats,
        announcements: &mut Announcements,
    ) -> usize {
        let deferred = &mut self.session.deferred;
        // Translates a mark's position to an index in the queue, as it is before the edits below.
        let before = deferred.shift.wrapping_sub(self.session.bytes_out);
        let (mut expired, mut edits) = (0, Vec::new());
        while expired < expired_max
            && let Some(mark) = deferred.pop_expired(now_us)
        {
            expired += 1;
            let cause = match mark.condition {
                ReleaseCondition::Durable(Durability { replicas: wanted, on_other_host, .. }) => {
                    let acknowledged_count = reached.replicas_acked_count(mark.offset);
                    Some(if acknowledged_count < usize::from(wanted) {
                        format!(
                            "is confirmed by {acknowledged_count} of {wanted} replicas within {timeout_ms} ms"
                        )
                    } else if on_other_host && !reached.is_on_other_host(mark.offset) {
                        "is not confirmed by a replica on another host".to_owned()
                    } else {
                        format!("is not fsynced to the append-only file within {timeout_ms} ms")
                    })
                }
                ReleaseCondition::Never => {
                    Some("was not confirmed before this node stopped being the primary".to_owned())
                }
                ReleaseCondition::Announced => {
                    announcements.stop_waiting_for_acks();
                    None
                }
                ReleaseCondition::Saved => None,
            };
            if let Some(cause) = cause {
                let mut error = Reply::for_request(self.reply.protocol, mark.request);
                error.error(&if mark.is_write {
                    self.session.unconfirmed_writes.record_write();
                    format!("NOACK the write {cause}; it may still happen")
                } else {
                    format!("NOACK the reply depends on a write that {cause}; try again")
                });
                let error = error.take_all();
                stats.count_error(b"NOACK");
                let start = mark.start.wrapping_add(before) as usize;
                if !mark.is_one_reply {
                    // The client could not match later replies to its requests, so the error is the last
                    // reply.
                    edits.push((start..self.reply.queue.len(), error));
                    deferred.marks.clear();
                    self.session
                        .flags
                        .insert(SessionFlags::KILLED | SessionFlags::REPLY_OFF | SessionFlags::INTERRUPTED);
                    break;
                }
                let range = start..mark.end.wrapping_add(before) as usize;
                deferred.shift =
                    deferred.shift.wrapping_add(error.len() as u64).wrapping_sub(range.len() as u64);
                edits.push((range, error));
            }
            deferred.release(reached);
        }
        if !edits.is_empty() {
            self.reply.queue.replace(&edits);
        }
        expired
    }
}

impl Server {
    /// Returns whether the stream has reached `durability` up to `offset`.
    pub(super) fn is_confirmed(&mut self, offset: u64, durability: Durability) -> bool {
        let (confirmed, confirmed_durability) = self.waiting.deferred.confirmed;
        if offset <= confirmed
            && durability.replicas <= confirmed_durability.replicas
            && durability.on_other_host <= confirmed_durability.on_other_host
            && durability.on_disk <= confirmed_durability.on_disk
        {
            return true;
        }
        self.reached_offsets().satisfies(offset, ReleaseCondition::Durable(durability))
    }

    /// Collects the progress of replicas, the AOF, subscriptions and saves, and advances the confirmed
    /// offset.
    fn reached_offsets(&mut self) -> ReachedOffsets {
        let acknowledged = self.replication.in_sync_offsets(&self.clients);
        let (on_disk, confirmed_subscriptions) =
            (self.persistence.aof.durable_offset(), self.pubsub.announcements.acked_sequence());
        self.publish_up_to_date_offset(on_disk);
        let reached = ReachedOffsets::new(acknowledged, on_disk, confirmed_subscriptions)
            .with_remote_offset(self.replication.remote_offset(&self.clients))
            .with_last_save_seq(self.persistence.saves.ended_count);
        if self.defers_read_replies() {
            let durability = self.configured_durability();
            let (before, confirmed_durability) = self.waiting.deferred.confirmed;
            let before = if confirmed_durability.replicas >= durability.replicas { before } else { 0 };
            let now = reached.durable_offset(durability).unwrap_or(0).min(self.stream.log.end());
            self.waiting.deferred.confirmed = (before.max(now), durability);
        }
        reached
    }

    /// Keeps the clients of a demoted primary from waiting for a stalled disk. This node's file is now one
    /// replica's file among others, so any replica's fsync is as good. The remaining replies get a deadline.
    /// [`Self::fail_deferred_replies`] must follow.
    pub(crate) fn limit_fsync_waits(&mut self) {
        let deadline_us = self.now.monotonic_us + self.config.ack_timeout_ms() as u64 * 1_000;
        let deferred = &self.waiting.deferred;
        for key in &deferred.clients {
            let Some(client) = self.clients.get_mut(*key) else { continue };
            for mark in &mut client.session.deferred.marks {
                if let ReleaseCondition::Durable(durability) = &mut mark.condition {
                    durability.on_disk &= mark.offset > deferred.fsynced_on_replica;
                    mark.deadline_us.get_or_insert(deadline_us);
                }
            }
        }
    }

    /// Fails each unconfirmed deferred reply if `is_unreachable` returns true for its durability. The errors
    /// are sent in order, as for a timeout.
    pub(crate) fn fail_deferred_replies(&mut self, is_unreachable: impl Fn(Durability) -> bool) {
        let (reached, now_us) = (self.reached_offsets(), self.now.monotonic_us);
        for key in &self.waiting.deferred.clients {
            let Some(client) = self.clients.get_mut(*key) else { continue };
            if client.session.deferred.release(&reached) {
                self.clients.schedule_processing(*key);
            }
            let Some(client) = self.clients.get_mut(*key) else { continue };
            for mark in &mut client.session.deferred.marks {
                if matches!(mark.condition, ReleaseCondition::Durable(durability) if is_unreachable(durability))
                {
                    (mark.condition, mark.deadline_us) = (ReleaseCondition::Never, Some(now_us));
                }
            }
        }
        self.waiting.deferred.lower_deadline(Some(now_us));
    }

    /// Ends the waits for replicas on other hosts, which a host without a lease can neither reach nor remove from
    /// the in-sync set.
    pub(super) fn time_out_remote_waits(&mut self) {
        let now_us = self.now.monotonic_us;
        for key in &self.waiting.deferred.clients {
            let Some(client) = self.clients.get_mut(*key) else { continue };
            for mark in &mut client.session.deferred.marks {
                if matches!(
                    mark.condition,
                    ReleaseCondition::Durable(Durability { replicas: 0, on_other_host: true, .. })
                ) {
                    mark.deadline_us = Some(now_us);
                }
            }
        }
        self.waiting.deferred.lower_deadline(Some(now_us));
    }

    /// Defers the client's output after the first `from_bytes` pending bytes until all other nodes know this
    /// node's subscriptions, including their count markers.
    pub fn defer_subscribe_reply(&mut self, session: &mut Session, from_bytes: usize) {
        if let Some(sequence) = self.pubsub.announcements.unacked_sequence() {
            self.pubsub.announcements.flush();
            self.defer_until_announced(session, from_bytes, sequence);
        }
    }

    /// Defers the client's output after the first `from_bytes` pending bytes until all other nodes have the
    /// announcement `sequence`. The subscriber then receives everything published after the confirmation.
    pub fn defer_until_announced(&mut self, session: &mut Session, from_bytes: usize, sequence: u64) {
        if sequence <= self.pubsub.announcements.acked_sequence() {
            return;
        }
        let start = session.bytes_out + from_bytes as u64;
        let deadline_us = self.now.monotonic_us + SUBSCRIPTION_TIMEOUT_US.max(self.remote_delay_us());
        self.waiting.deferred.push(
            session,
            DeferredReply::with_deadline(start, sequence, ReleaseCondition::Announced, deadline_us),
        );
    }

    /// Defers the client's output after the first `from_bytes` pending bytes until the next save has
    /// finished.
    pub fn defer_until_saved(&mut self, session: &mut Session, from_bytes: usize) {
        let (start, offset) = (session.bytes_out + from_bytes as u64, self.persistence.saves.count + 1);
        let deadline_us = self.now.monotonic_us + SAVE_TIMEOUT_US;
        self.waiting
            .deferred
            .push(session, DeferredReply::with_deadline(start, offset, ReleaseCondition::Saved, deadline_us));
    }

    /// Releases the confirmed replies and handles those that have timed out.
    #[inline]
    pub fn release_deferred_replies(&mut self) {
        // An acknowledgement also confirms changes that no reply waits for yet, such as expiries.
        if !self.waiting.deferred.clients.is_empty()
            || (self.replication.acks_changed && self.defers_read_replies())
        {
            self.release_confirmed_replies();
        }
    }

    fn release_confirmed_replies(&mut self) {
        let now_us = self.now.monotonic_us;
        let is_due = self.waiting.deferred.next_deadline_us.is_some_and(|next_us| next_us <= now_us);
        let (on_disk, confirmed_subscriptions, finished_saves) = (
            self.persistence.aof.durable_offset(),
            self.pubsub.announcements.acked_sequence(),
            self.persistence.saves.ended_count,
        );
        let before = &self.waiting.deferred;
        let is_same = (on_disk, confirmed_subscriptions, finished_saves)
            == (before.durable_offset, before.confirmed_subscriptions, before.finished_saves);
        if is_same && !self.replication.acks_changed && !is_due {
            return;
        }
        let before = &mut self.waiting.deferred;
        (before.durable_offset, before.confirmed_subscriptions, before.finished_saves) =
            (on_disk, confirmed_subscriptions, finished_saves);
        let reached = self.reached_offsets();
        let timeout_ms = self.config.ack_timeout_ms();
        let mut expired_max = TIMEOUTS_PER_STEP_MAX;
        self.waiting.deferred.next_deadline_us = None;
        for key in std::mem::take(&mut self.waiting.deferred.clients) {
            let Some(client) = self.clients.get_mut(key) else { continue };
            let mut changed = client.session.deferred.release(&reached);
            // An earlier deferred reply may have held the next one past its deadline.
            let expired = client.expire_deferred_replies(
                now_us,
                &reached,
                expired_max,
                timeout_ms,
                &mut self.monitoring.stats,
                &mut self.pubsub.announcements,
            );
            expired_max -= expired;
            changed |= expired > 0;
            let deferred = &mut client.session.deferred;
            deferred.listed = !deferred.is_empty();
            if deferred.listed {
                let next_us = deferred.next_deadline_us();
                self.waiting.deferred.clients.push(key);
                self.waiting.deferred.lower_deadline(next_us);
            }
            if changed {
                self.clients.schedule_processing(key);
            }
        }
    }
}
