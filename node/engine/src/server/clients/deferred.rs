//! Deferred replies: to writes that are not durable yet, to subscriptions that other nodes do not know of, and to FLUSHALL.
//!
//! A client's replies leave in order. So what stands behind a deferred reply waits with it, and a client needs no more
//! than a queue of marks: from which byte of its output on what has to be acknowledged, on the disk, or heard.

#[cfg(test)]
mod tests;

use crate::clients::{Client, ClientKey, DeferredReply, Durability, ReachedOffsets, Session, Until};
use crate::config::Consistency;
use crate::observe::Stats;
use crate::pubsub::Announcements;
use crate::resp::Reply;
use crate::server::Server;

/// How long the confirmation of a subscription waits for other nodes to hear of it: one that hangs stops no subscriber.
const HEARD_WITHIN_US: u64 = 1_000_000;

/// How long FLUSHALL waits for a dump without the keys: a disk that hangs, or another image that is on its way, takes longer.
const SAVED_WITHIN_US: u64 = 5_000_000;

/// Replies whose time is over that are seen to between the requests of others.
const ENDED_AT_ONCE_MAX: usize = 1_000;

/// Deadlines are multiples of this many microseconds, so that writes that follow each other closely end together.
const DEADLINE_STEP_US: u64 = 1_000;

/// The clients whose replies are deferred.
#[derive(Debug, Default)]
pub struct DeferredClients {
    clients: Vec<ClientKey>,
    /// No reply that is the first of its client has a deadline before this; on the monotonic clock in microseconds.
    next_deadline_us: Option<u64>,
    /// Up to where the stream was on the disk when they were last looked at.
    on_disk: u64,
    /// What other nodes had heard of then.
    heard: u64,
    /// The last save that had ended then.
    saved: u64,
    /// Changes up to there are known to be so durable.
    pub(super) confirmed: (u64, Durability),
}

impl DeferredClients {
    /// When somebody is to be looked at next, on the monotonic clock in microseconds.
    #[inline]
    pub fn next_deadline_us(&self) -> Option<u64> {
        // A deadline that its client has left behind would wake the node again and again.
        if self.clients.is_empty() { None } else { self.next_deadline_us }
    }

    fn note_deadline(&mut self, deadline_us: Option<u64>) {
        self.next_deadline_us = [self.next_deadline_us, deadline_us].into_iter().flatten().min();
    }
}

impl Client {
    /// Let what is durable be sent, answer writes that could not be confirmed in time with an error, and let
    /// subscriptions be confirmed; how many of the latter two there were, `ended_max` at most.
    fn end_overdue(
        &mut self,
        now_us: u64,
        reached: &ReachedOffsets,
        ended_max: usize,
        timeout_ms: i64,
        stats: &mut Stats,
        announcements: &mut Announcements,
    ) -> usize {
        let deferred = &mut self.session.deferred;
        // Where bytes that wait lay before any reply was exchanged.
        let before = deferred.shift.wrapping_sub(self.session.bytes_out);
        let (mut ended, mut edits) = (0, Vec::new());
        while ended < ended_max
            && let Some(mark) = deferred.take_overdue(now_us)
        {
            ended += 1;
            match mark.until {
                Until::Durable(Durability { replicas: wanted, .. }) => {
                    let have = reached.replicas_at(mark.offset);
                    let mut error = Reply::new(self.reply.protocol);
                    error.error(&format!(
                        "NOACK the write is confirmed by {have} of {wanted} replicas within {timeout_ms} ms; it may \
                         still happen"
                    ));
                    let error = error.take_all();
                    let place =
                        mark.start.wrapping_add(before) as usize..mark.end.wrapping_add(before) as usize;
                    deferred.shift =
                        deferred.shift.wrapping_add(error.len() as u64).wrapping_sub(place.len() as u64);
                    edits.push((place, error));
                    stats.count_error(b"NOACK");
                }
                Until::Heard => announcements.wait_for_nobody(),
                Until::Saved => {}
            }
            deferred.release(reached);
        }
        if !edits.is_empty() {
            self.reply.queue.replace(&edits);
        }
        ended
    }
}

impl Server {
    /// What the settings and the client itself ask for.
    #[inline]
    fn durability_of(&self, session: &Session) -> Durability {
        let settings = &self.config.replication;
        let replicas = session.ack_replicas.unwrap_or(match settings.consistency {
            Consistency::Eventual => 0,
            Consistency::Acknowledged => settings.ack_replicas as u8,
        });
        Durability { replicas, on_disk: self.aof.defers_replies() }
    }

    /// Whether the replies to a client's writes wait for replicas or for the disk.
    pub fn defers_writes(&self, session: &Session) -> bool {
        !self.durability_of(session).is_none()
    }

    /// Defer what a client is sent, from its first `from_bytes` waiting bytes on, until the stream is durable up to its
    /// end, if the client or the settings ask for that.
    #[inline]
    pub fn defer(&mut self, client: &mut Client, from_bytes: usize) {
        let durability = self.durability_of(&client.session);
        if !durability.is_none() {
            self.defer_until(client, from_bytes, durability, self.stream.log.end());
        }
    }

    /// The copies that confirm changes are others: what is confirmed is to be seen anew.
    pub fn forget_confirmed(&mut self) {
        self.deferred_clients.confirmed = (0, Durability::default());
    }

    /// Defer the reply to a read that shows a change which is not confirmed yet: it would be gone after a failure that
    /// the change does not survive.
    #[inline]
    pub fn defer_read(&mut self, client: &mut Client, from_bytes: usize) {
        let shown = std::mem::take(&mut client.session.shows_to);
        if shown > 0 {
            self.defer_shown(client, from_bytes, shown);
        }
    }

    fn defer_shown(&mut self, client: &mut Client, from_bytes: usize, shown: u64) {
        let durability = self.durability_of(&client.session);
        let (confirmed, how) = self.deferred_clients.confirmed;
        if shown <= confirmed && how == durability {
            return;
        }
        let reached = ReachedOffsets::new(
            self.replication.acknowledged_by_copies(&self.clients),
            self.aof.durable_offset(),
            0,
        );
        if reached.cover(shown, Until::Durable(durability)) {
            self.deferred_clients.confirmed = (shown, durability);
        } else {
            self.defer_until(client, from_bytes, durability, shown);
        }
    }

    #[cold]
    fn defer_until(&mut self, client: &mut Client, from_bytes: usize, durability: Durability, offset: u64) {
        let waiting_bytes = client.reply.queue.len();
        if waiting_bytes <= from_bytes {
            return;
        }
        let sent = client.session.bytes_out;
        let (start, end) = (sent + from_bytes as u64, sent + waiting_bytes as u64);
        let timeout_us = self.config.replication.ack_timeout_ms as u64 * 1_000;
        let deadline_us = self.now.monotonic_us + timeout_us;
        let deadline_us = (durability.replicas > 0).then(|| deadline_us.next_multiple_of(DEADLINE_STEP_US));
        let until = Until::Durable(durability);
        self.push_deferred(&mut client.session, DeferredReply { start, end, offset, until, deadline_us });
        self.replication.acknowledgement_wanted |= deadline_us.is_some();
    }

    /// Defer what a client is sent behind its first `from_bytes` waiting bytes until other nodes have heard of what
    /// has subscribers here: what they publish from then on arrives.
    pub fn defer_confirmation(&mut self, session: &mut Session, from_bytes: usize) {
        let Some(offset) = self.pubsub.announcements.unheard() else { return };
        let start = session.bytes_out + from_bytes as u64;
        let deadline_us = Some(self.now.monotonic_us + HEARD_WITHIN_US);
        let mark = DeferredReply { start, end: start, offset, until: Until::Heard, deadline_us };
        self.push_deferred(session, mark);
    }

    /// Defer what a client is sent behind its first `from_bytes` waiting bytes until the next save has ended.
    pub fn defer_until_saved(&mut self, session: &mut Session, from_bytes: usize) {
        let (start, offset) = (session.bytes_out + from_bytes as u64, self.saves.count + 1);
        let deadline_us = Some(self.now.monotonic_us + SAVED_WITHIN_US);
        self.push_deferred(
            session,
            DeferredReply { start, end: start, offset, until: Until::Saved, deadline_us },
        );
    }

    fn push_deferred(&mut self, session: &mut Session, mark: DeferredReply) {
        session.deferred.push(mark);
        if !session.deferred.listed {
            session.deferred.listed = true;
            self.deferred_clients.clients.push(session.key);
        }
        self.deferred_clients.note_deadline(mark.deadline_us);
    }

    /// Send what has been confirmed, and answer what was not in time.
    pub fn release_deferred(&mut self) {
        if self.deferred_clients.clients.is_empty() {
            return;
        }
        let now_us = self.now.monotonic_us;
        let is_due = self.deferred_clients.next_deadline_us.is_some_and(|next_us| next_us <= now_us);
        let (on_disk, heard, saved) =
            (self.aof.durable_offset(), self.pubsub.announcements.heard(), self.saves.ended_count);
        let before = &self.deferred_clients;
        let is_same = (on_disk, heard, saved) == (before.on_disk, before.heard, before.saved);
        if is_same && !self.replication.acknowledged && !is_due {
            return;
        }
        let before = &mut self.deferred_clients;
        (before.on_disk, before.heard, before.saved) = (on_disk, heard, saved);
        let reached =
            ReachedOffsets::new(self.replication.acknowledged_by_copies(&self.clients), on_disk, heard)
                .with_saved(saved);
        let timeout_ms = self.config.replication.ack_timeout_ms;
        let mut ended_max = ENDED_AT_ONCE_MAX;
        self.deferred_clients.next_deadline_us = None;
        for key in std::mem::take(&mut self.deferred_clients.clients) {
            let Some(client) = self.clients.get_mut(key) else { continue };
            let mut changed = client.session.deferred.release(&reached);
            // What stood before a reply may have kept it beyond its time.
            let ended = client.end_overdue(
                now_us,
                &reached,
                ended_max,
                timeout_ms,
                &mut self.stats,
                &mut self.pubsub.announcements,
            );
            ended_max -= ended;
            changed |= ended > 0;
            let deferred = &mut client.session.deferred;
            deferred.listed = !deferred.is_empty();
            if deferred.listed {
                let next_us = deferred.next_deadline_us();
                self.deferred_clients.clients.push(key);
                self.deferred_clients.note_deadline(next_us);
            }
            if changed {
                self.clients.touch(key);
            }
        }
    }
}
