//! Moves the subscriptions of the proxies' clients to another node without a gap.
//!
//! A node that pauses writes for a planned step lists these subscriptions in a record: an ECHO for its replicas or for
//! the target of a migration, or an auxiliary field of its final snapshot. The node that takes over produces no
//! message until the proxies have restored them all. The home shard, which owns slot 0, also receives the messages
//! of the other nodes, so it pauses their publishers with a marker. A proxy disconnects a subscriber for which the
//! node is not waiting, or no longer.
//!
//! A record consists of the field's name, the first migrating slot or `all`, and a hexadecimal fingerprint for each
//! subscription, separated by spaces.

use std::collections::HashSet;
use std::fmt::Write;

use pycluster_config::EventClass;
use pycluster_protocol::proxy_link::{DEPARTURE_NOTICE, receives_events};
use pycluster_protocol::{Flags, SubscriptionKind, WITHDRAWAL_NOTICE};
use pycluster_resp::slot::{SlotIndex, SlotSet, key_slot};
use pycluster_store::keyspace::Keyspace;
use pycluster_store::rdb::SUBSCRIPTIONS_AUX_FIELD;
use pycluster_store::rdb::read::Loader;
use pycluster_system::clock::monotonic_us;
use pycluster_system::log_lines;
use pycluster_system::tcp_liveness::link_timeout;

use crate::clients::{Session, SessionFlags, WritePause};
use crate::pubsub::moves::{Cause, MOVE_MARKER, Move, Phase, fingerprint};
use crate::server::Server;

/// Only the subscribe and unsubscribe commands have both of these flags.
const SUBSCRIBE_FLAGS: Flags = Flags::PUBSUB.union(Flags::NOSCRIPT);
/// How long a node waits for a proxy, which may be dead.
const WAIT_US: u64 = 2_000_000;
/// How far a long node timeout extends that wait. A subscriber that disconnects during a move pauses the publishers
/// for the entire wait.
const WAIT_US_MAX: u64 = 10_000_000;
/// How long a record stays valid. The coordinator abandons a switchover after this time, unless it has chosen a replica.
const RECORD_TTL_US: u64 = 5_000_000;
/// How long a candidate keeps its record. The promotion cannot be abandoned while it waits for the voters' fsyncs.
const CANDIDATE_TTL_US: u64 = 15_000_000;
/// The maximum duration of a move. If a node resumed publishing during a move, the gap would be undetectable.
const MOVE_US_MAX: u64 = RECORD_TTL_US + CANDIDATE_TTL_US + WAIT_US_MAX;
const CLOSING: SessionFlags = SessionFlags::KILLED.union(SessionFlags::CLOSE_AFTER_REPLY);
const DEPARTURES: WritePause =
    WritePause::SWITCHOVER.union(WritePause::SHUTDOWN).union(WritePause::FINAL_SAVE);
const HOLDS: WritePause = WritePause::MESSAGES.union(WritePause::EVENTS);

impl Server {
    /// Sends the record to the replicas. Call this just before the pause of a switchover.
    pub fn send_subscriptions(&mut self) {
        if self.ownership.is_member && self.stream.is_enabled() {
            self.pubsub.moves.departing_until_us = monotonic_us() + MOVE_US_MAX;
            if let Some(record) = self.encode_subscriptions(None) {
                self.send_to_replicas(&[b"ECHO", record.as_bytes()]);
            }
        }
    }

    /// Notifies the proxies that a planned step has paused this node, so that they do not mistake its exit for a crash.
    pub fn announce_departure(&mut self) {
        let mut keys = Vec::new();
        for client in self.clients.others_mut().filter(|client| client.session.subscriber_id.is_some()) {
            let flags = &mut client.session.flags;
            let has_subscriber =
                flags.contains(SessionFlags::SUBSCRIBED) || !flags.contains(SessionFlags::DEDICATED_LINK);
            if has_subscriber && !flags.intersects(CLOSING) {
                flags.insert(SessionFlags::DEPARTING);
                client.reply.raw(DEPARTURE_NOTICE);
                keys.push(client.key);
            }
        }
        keys.into_iter().for_each(|key| self.clients.schedule_processing(key));
    }

    /// Withdraws the record and the departure notices once an abandoned step lets this primary publish again.
    /// Otherwise its crash would pass for that step.
    pub fn withdraw_departure(&mut self) {
        if self.replication.is_replica() || self.waiting.pauses.writes.intersects(DEPARTURES) {
            return;
        }
        if std::mem::take(&mut self.pubsub.moves.departing_until_us) > 0 {
            self.send_to_replicas(&[b"ECHO", record_header(None).as_bytes()]);
        }
        let mut keys = Vec::new();
        for client in self.clients.others_mut() {
            let flags = &mut client.session.flags;
            if flags.contains(SessionFlags::DEPARTING) && !flags.intersects(CLOSING) {
                flags.remove(SessionFlags::DEPARTING);
                client.reply.raw(WITHDRAWAL_NOTICE);
                keys.push(client.key);
            }
        }
        keys.into_iter().for_each(|key| self.clients.schedule_processing(key));
    }

    /// Closes the links that remain from this node's previous term as a primary. Their proxy has missed a switchover.
    pub(crate) fn close_departed_links(&mut self) {
        let mut keys = Vec::new();
        for client in self.clients.others_mut() {
            if client.session.flags.contains(SessionFlags::DEPARTING) {
                client.session.flags.insert(SessionFlags::INTERRUPTED);
                keys.push(client.key);
            }
        }
        keys.into_iter().for_each(|key| self.clients.kill(key));
    }

    /// Sends the record to the target of the export if a pause begins, or withdraws it if the pause ends.
    pub(crate) fn export_subscriptions(&mut self, is_paused: bool) {
        let is_change = is_paused != self.waiting.pauses.are_slots_paused();
        let Some(export) = self.ownership.export.as_deref().filter(|_| is_change) else { return };
        let slots = Some(export.slots());
        let record = if is_paused { self.encode_subscriptions(slots) } else { Some(record_header(slots)) };
        if let (Some(record), Some(tap)) = (record, self.stream.tap_mut()) {
            tap.write(&[b"ECHO", record.as_bytes()]);
        }
    }

    /// Returns the record of the subscriptions that follow `slots` or the entire shard, if there are any.
    pub(crate) fn encode_subscriptions(&self, slots: Option<&SlotSet>) -> Option<String> {
        let moves_home = slots.is_some_and(includes_home);
        // The other shards continue to publish while the home shard's only node restarts.
        let misses_peers = self.waiting.pauses.writes.contains(WritePause::FINAL_SAVE)
            && self.is_home_shard()
            && !self.ownership.topology.shard_slots().is_full();
        let is_moved = |kind, name: &[u8]| match slots {
            None => !misses_peers || kind == SubscriptionKind::Shard,
            Some(slots) if kind == SubscriptionKind::Shard => slots.contains(key_slot(name)),
            Some(_) => moves_home || receives_events(kind, name),
        };
        let mut record = None;
        for client in self.clients.others().filter(|client| !client.session.flags.intersects(CLOSING)) {
            for fingerprint in fingerprints(&client.session, is_moved) {
                write!(record.get_or_insert_with(|| record_header(slots)), " {fingerprint:x}")
                    .expect("writing to a string cannot fail");
            }
        }
        record
    }

    /// Applies the argument of an ECHO from another node. Returns false if it is not a record of subscriptions.
    pub fn apply_subscriptions_record(&mut self, message: &[u8]) -> bool {
        let Some(record) = message.strip_prefix(SUBSCRIPTIONS_AUX_FIELD.as_bytes()) else { return false };
        let record = String::from_utf8_lossy(record);
        let mut words = record.split_ascii_whitespace();
        let slot = words.next().and_then(|word| word.parse().ok()).and_then(SlotIndex::new);
        let cause = slot.map_or(Cause::Promotion, Cause::Import);
        let missing: HashSet<_> = words.filter_map(|word| u64::from_str_radix(word, 16).ok()).collect();
        let moves = &mut self.pubsub.moves;
        moves.departing_until_us = 0;
        moves.incoming.retain(|each| each.cause != cause);
        if self.ownership.is_member && !missing.is_empty() {
            moves.incoming.push(Move {
                cause,
                phase: Phase::Expected,
                missing,
                early: Vec::new(),
                pauses_peers: slot.is_some_and(|slot| slot.get() == 0),
                deadline_us: monotonic_us() + RECORD_TTL_US,
            });
        }
        self.update_marker();
        true
    }

    /// Applies the record in the final snapshot of the previous incarnation.
    pub fn load_subscriptions(&mut self, snapshot: &Loader) {
        if let Some(record) = snapshot.aux_value(SUBSCRIPTIONS_AUX_FIELD.as_bytes()) {
            self.apply_subscriptions_record(record);
        }
    }

    /// Drops the record of a switchover that has not promoted this replica, so that a later promotion cannot rely
    /// on it.
    pub fn drop_promotion_record(&mut self) {
        self.pubsub.moves.incoming.retain(|each| each.cause != Cause::Promotion);
        self.update_marker();
    }

    /// Sets whether this replica is a candidate in a switchover. On the home shard, that pauses all publishers.
    pub fn set_switchover_candidate(&mut self, is_candidate: bool) {
        let is_home = self.is_home_shard();
        for each in &mut self.pubsub.moves.incoming {
            if (each.cause, each.phase) == (Cause::Promotion, Phase::Expected) {
                each.pauses_peers = is_candidate && is_home;
                if is_candidate {
                    each.deadline_us = monotonic_us() + CANDIDATE_TTL_US;
                }
            }
        }
        self.update_marker();
    }

    /// Sets how late the proxies of other hosts may receive new routes, although their host has not failed.
    pub fn set_remote_route_delay(&mut self, delay_ms: u64) {
        self.pubsub.moves.remote_delay_us = delay_ms.saturating_mul(1_000);
    }

    /// Returns how long another host may be silent before it or its links have failed. Zero on a single host.
    pub fn remote_delay_us(&self) -> u64 {
        self.pubsub.moves.remote_delay_us.min(link_timeout().as_micros() as u64)
    }

    /// Records whether the shard, which owned `old_slots` until now, has stopped being the home shard.
    pub(crate) fn record_home_change(&mut self, old_slots: &SlotSet) {
        if self.is_home_shard() {
            self.pubsub.moves.former_home_until_us = 0;
        } else if self.identity.cluster && includes_home(old_slots) {
            self.pubsub.moves.former_home_until_us =
                monotonic_us() + RECORD_TTL_US.max(self.takeover_wait_us());
        }
    }

    /// Returns whether this node expects subscriptions.
    #[inline]
    pub fn is_moving_subscriptions(&self) -> bool {
        !self.pubsub.moves.incoming.is_empty()
    }

    /// Returns whether another node may still publish although this node announces the marker.
    pub fn is_pausing_publishers(&self) -> bool {
        self.pubsub.moves.is_marker_announced && self.pubsub.announcements.unacked_sequence().is_some()
    }

    /// Holds back all messages until another link has restored the subscriptions of `session`.
    pub fn expect_replacement_link(&mut self, keyspace: &mut Keyspace, session: &Session) {
        let pauses_peers = self.is_home_shard();
        let incoming = &mut self.pubsub.moves.incoming;
        let earlier = incoming.iter().position(|each| each.cause == Cause::Handoff);
        let mut missing = earlier.map(|index| incoming.swap_remove(index).missing).unwrap_or_default();
        missing.extend(fingerprints(session, |_, _| true));
        incoming.push(Move {
            cause: Cause::Handoff,
            phase: Phase::Waiting,
            missing,
            early: Vec::new(),
            pauses_peers,
            deadline_us: monotonic_us() + WAIT_US,
        });
        self.update_moves(keyspace);
    }

    /// Pauses or resumes this node's publishers after the announcements of another node have changed.
    pub fn follow_peer_markers(&mut self, keyspace: &mut Keyspace) {
        let deadline_us = &mut self.pubsub.moves.peer_deadline_us;
        *deadline_us = self
            .peers
            .announces_channel(MOVE_MARKER)
            .then(|| deadline_us.unwrap_or_else(|| monotonic_us() + MOVE_US_MAX));
        self.update_moves(keyspace);
    }

    /// Starts and ends the waits for subscriptions, and announces delayed counts. Runs after each batch, and after a
    /// change of role or topology.
    #[inline]
    pub fn advance_subscription_moves(&mut self, keyspace: &mut Keyspace) {
        self.pubsub.announcements.flush_if_due(self.now.monotonic_us);
        if self.is_moving_subscriptions() || self.waiting.pauses.writes.intersects(HOLDS) {
            self.update_moves(keyspace);
        }
    }

    /// Returns whether a command must wait because subscriptions are moving to or from a node.
    #[cold]
    pub fn waits_for_subscription_move(
        &self,
        session: &Session,
        flags: Flags,
        slot: Option<SlotIndex>,
    ) -> bool {
        let pauses = self.waiting.pauses.writes;
        if session.flags.contains(SessionFlags::PROXY_LINK) && flags.contains(SUBSCRIBE_FLAGS) {
            // The record of subscriptions has been sent, so further changes must go to the node that takes
            // over.
            let is_exported =
                |slot| self.ownership.export.as_ref().is_some_and(|export| export.includes(slot));
            return pauses.intersects(DEPARTURES)
                || (pauses.contains(WritePause::SLOT_MIGRATION) && slot.is_some_and(is_exported));
        }
        pauses.contains(WritePause::MESSAGES)
            && !session.flags.contains(SessionFlags::PRIMARY)
            && (flags.contains(Flags::MAY_REPLICATE)
                || flags.contains(Flags::NO_MANDATORY_KEYS | Flags::WRITE))
    }

    /// Returns whether this replica rejects a proxy's pub/sub command, so that the proxy retries it on the primary.
    pub(super) fn redirects_pubsub(&self, flags: Flags) -> bool {
        flags.contains(Flags::PUBSUB | Flags::MAY_REPLICATE)
            || (flags.contains(SUBSCRIBE_FLAGS)
                && self.now.monotonic_us < self.pubsub.moves.departing_until_us)
    }

    #[cold]
    fn update_moves(&mut self, keyspace: &mut Keyspace) {
        let now_us = monotonic_us();
        let mut incoming = std::mem::take(&mut self.pubsub.moves.incoming);
        incoming.retain_mut(|each| self.advance_move(each, now_us));
        let is_waiting = incoming.iter().any(|each| each.phase == Phase::Waiting);
        self.pubsub.moves.incoming = incoming;
        self.update_marker();
        let moves = &self.pubsub.moves;
        let is_marked =
            moves.is_marker_announced || moves.peer_deadline_us.is_some_and(|end_us| now_us < end_us);
        let has_events =
            self.config.notify_keyspace_events.intersects(EventClass::KEYSPACE | EventClass::KEYEVENT);
        let pauses = &mut self.waiting.pauses;
        for (reason, applies) in
            [(WritePause::MESSAGES, is_waiting || is_marked), (WritePause::EVENTS, is_waiting && has_events)]
        {
            if applies {
                pauses.pause_writes(reason, keyspace);
            } else if pauses.writes.contains(reason) {
                pauses.resume_writes(reason, &mut self.clients, keyspace);
            }
        }
    }

    /// Returns false once the move has ended.
    fn advance_move(&self, each: &mut Move, now_us: u64) -> bool {
        let has_taken_over = match each.cause {
            _ if self.replication.is_replica() => false,
            Cause::Promotion => self.replication.was_promoted,
            Cause::Import(slot) => self.ownership.topology.is_owned_by_shard(slot),
            Cause::Handoff => true,
        };
        if each.phase == Phase::Expected && has_taken_over {
            let is_closed =
                |key| self.clients.get(key).is_none_or(|client| client.session.flags.intersects(CLOSING));
            let lost = each.early.drain(..).filter(|(_, key)| is_closed(*key));
            each.missing.extend(lost.map(|(fingerprint, _)| fingerprint));
            (each.phase, each.deadline_us) = (Phase::Waiting, now_us + self.takeover_wait_us());
        }
        let announcements = &self.pubsub.announcements;
        if each.phase == Phase::Waiting && each.missing.is_empty() {
            each.phase = Phase::Announcing(announcements.unacked_sequence().unwrap_or(0));
        }
        match each.phase {
            Phase::Waiting if now_us >= each.deadline_us => {
                log_lines::add(&format!(
                    "resuming without {} subscriptions that no proxy has restored; their clients have disconnected, \
                     or will be disconnected",
                    each.missing.len()
                ));
                false
            }
            Phase::Waiting => has_taken_over,
            Phase::Announcing(sequence) if announcements.acked_sequence() >= sequence => false,
            _ => now_us < each.deadline_us,
        }
    }

    fn takeover_wait_us(&self) -> u64 {
        self.pubsub.moves.remote_delay_us.clamp(WAIT_US, WAIT_US_MAX)
    }

    fn update_marker(&mut self) {
        let is_needed = self.pubsub.moves.incoming.iter().any(|each| each.pauses_peers);
        if std::mem::replace(&mut self.pubsub.moves.is_marker_announced, is_needed) != is_needed {
            self.pubsub.announcements.record_change(SubscriptionKind::Channel, MOVE_MARKER, is_needed);
        }
    }

    fn is_home_shard(&self) -> bool {
        self.identity.cluster && includes_home(self.ownership.topology.shard_slots())
    }
}

fn includes_home(slots: &SlotSet) -> bool {
    slots.first().is_some_and(|slot| slot.get() == 0)
}

fn record_header(slots: Option<&SlotSet>) -> String {
    match slots.and_then(SlotSet::first) {
        Some(slot) => format!("{SUBSCRIPTIONS_AUX_FIELD} {}", slot.get()),
        None => format!("{SUBSCRIPTIONS_AUX_FIELD} all"),
    }
}

fn fingerprints(session: &Session, is_selected: impl Fn(SubscriptionKind, &[u8]) -> bool) -> Vec<u64> {
    let mut found = Vec::new();
    if let Some(subscriptions) = &session.subscriptions
        && session.flags.contains(SessionFlags::PROXY_LINK)
    {
        for kind in [SubscriptionKind::Channel, SubscriptionKind::Pattern, SubscriptionKind::Shard] {
            let names = subscriptions.table_for(kind).iter().filter(|name| is_selected(kind, &name.bytes));
            found.extend(names.filter_map(|name| fingerprint(session, kind, &name.bytes)));
        }
    }
    found
}
