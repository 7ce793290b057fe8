//! The rule of acknowledged mode: no reply may reveal an unconfirmed change.
//!
//! While a request runs, [`Session::revealed_offset`] collects the highest stream offset that its reply
//! depends on: the request's own writes, and the latest changes to the data that it has read.
//! [`Server::defer_reply`] then holds the reply back until that offset is confirmed. Offsets belong to one
//! replication history, so all state that refers to an offset ends with that history.

use pycluster_config::Consistency;
use pycluster_protocol::{BeginSearch, CommandSpec, FirstKey, Flags, for_each_key};
use pycluster_resp::Args;
use pycluster_resp::memcached_binary::RequestId;
use pycluster_resp::slot::{SlotIndex, key_slot};
use pycluster_system::tcp_liveness::link_timeout;

use crate::clients::{
    DeferredReply, Durability, ReleaseCondition, Session, SessionFlags, UnconfirmedWrites, WritePause,
};
use crate::replication::{ChangeOffsets, UNASSIGNED_OFFSET};
use crate::server::Server;

/// Deadlines are rounded up to a multiple of this, so that writes made close together time out together.
const DEADLINE_STEP_US: u64 = 1_000;

/// A command that has been executed.
#[derive(Clone, Copy)]
pub struct ExecutedCommand<'a> {
    pub spec: &'a CommandSpec,
    pub args: Args<'a>,
    pub first_key: Option<FirstKey>,
    /// Whether the command added something to the replication stream.
    pub has_written: bool,
}

impl Server {
    /// Defers a reply until every change that it reveals is confirmed. `reply` is the reply's range in the
    /// client's unsent output. The range is empty if the absence of a reply is the answer.
    #[inline]
    pub fn defer_reply(
        &mut self,
        session: &mut Session,
        reply: Option<std::ops::Range<usize>>,
        request: RequestId,
    ) {
        let offset = std::mem::take(&mut session.revealed_offset);
        let mut durability = self.durability_of(session);
        durability.on_other_host &= !has_run_read(session);
        durability.on_other_host |= std::mem::take(&mut session.awaits_remote_replica);
        if offset == UNASSIGNED_OFFSET && self.persistence.aof.is_enabled() && may_have_stored_data(session) {
            durability.on_disk |= self.persistence.aof.record_write(&self.stream.log);
        }
        if offset == UNASSIGNED_OFFSET && (durability.replicas == 0 || reply.is_none()) {
            session.unconfirmed_writes.record_write();
        }
        if let Some(reply) = reply.filter(|_| offset > 0 && !durability.is_none()) {
            self.defer_until_confirmed(session, reply, request, offset, durability);
        }
    }

    #[inline(never)]
    fn defer_until_confirmed(
        &mut self,
        session: &mut Session,
        reply: std::ops::Range<usize>,
        request: RequestId,
        offset: u64,
        durability: Durability,
    ) {
        let is_write = offset == UNASSIGNED_OFFSET;
        let offset = offset.min(self.stream.log.end());
        if !is_write && self.is_confirmed(offset, durability) {
            return;
        }
        let timeout_us = match durability.replicas {
            // Outlasts the removal of a silent replica from the in-sync set, which releases the reply.
            0 => 2 * link_timeout().as_micros() as u64,
            _ => self.config.ack_timeout_ms() as u64 * 1_000,
        };
        let deadline_us = (self.now.monotonic_us + timeout_us).next_multiple_of(DEADLINE_STEP_US);
        let mark = DeferredReply {
            start: session.bytes_out + reply.start as u64,
            end: session.bytes_out + reply.end as u64,
            offset,
            condition: ReleaseCondition::Durable(durability),
            deadline_us: durability.needs_replicas().then_some(deadline_us),
            is_write,
            is_one_reply: session.partial_reply.is_none() && session.listing.is_none(),
            request,
        };
        self.waiting.deferred.push(session, mark);
        self.replication.acknowledgement_wanted |= durability.needs_replicas();
    }

    /// Makes the reply to the running request wait until an in-sync replica on another host has all changes so far.
    /// Does nothing if there is no such replica.
    pub fn await_remote_replica(&self, session: &mut Session) {
        if !self.replication.remote.is_empty() && !self.replication.is_replica() {
            (session.awaits_remote_replica, session.revealed_offset) = (true, UNASSIGNED_OFFSET);
        }
    }

    /// Like [`Self::await_remote_replica`], for a request that deletes keys. A key may be missing only because of an
    /// unconfirmed change, so a request that finds none waits too. The other consistency modes have their own rule.
    #[inline]
    pub fn await_deletion(&self, session: &mut Session) {
        let (replication, settings) = (&self.replication, &self.config.replication);
        if !replication.remote.is_empty()
            && !replication.is_replica()
            && settings.confirms_deletions
            && settings.consistency == Consistency::Eventual
            && session.ack_replicas != Some(0)
            && !session.is_script
            && !session.flags.contains(SessionFlags::SLOT_IMPORT)
        {
            // The offset 0 would mean that the reply depends on nothing, and leave the flag to the next request.
            let offset = self.stream.log.end().max(1);
            (session.awaits_remote_replica, session.revealed_offset) =
                (true, offset.max(session.revealed_offset));
        }
    }

    /// Keeps the dependencies of a request that has to wait, so that they apply to its later reply.
    #[cold]
    pub fn retain_reply_dependencies(&self, session: &mut Session) {
        if self.stream.is_between_commands() {
            session.revealed_offset = session.revealed_offset.min(self.stream.log.end());
        }
    }

    /// Returns whether replies to reads wait for the changes that they reveal. Never true on a replica, which
    /// serves the data that it has.
    #[inline]
    pub fn defers_read_replies(&self) -> bool {
        self.config.replication.consistency == Consistency::Acknowledged && !self.replication.is_replica()
    }

    /// Returns whether the replies to a client's writes wait for replicas or for an fsync.
    pub fn defers_write_replies(&self, session: &Session) -> bool {
        !self.durability_of(session).is_none() || self.persistence.aof.defers_write_replies()
    }

    /// Returns whether a write would wait for the disk or for another host, before it runs or before its reply.
    #[inline]
    pub fn writes_wait_for_disk(&self) -> bool {
        self.waiting.pauses.writes.contains(WritePause::DISK)
            || self.persistence.aof.defers_write_replies()
            || self.writes_wait_for_other_host()
    }

    /// Returns whether the shard is in replicated mode, and this primary has a replica to wait for.
    #[inline]
    fn writes_wait_for_other_host(&self) -> bool {
        let remote = &self.replication.remote;
        remote.confirms_all_writes && !remote.is_empty() && !self.replication.is_replica()
    }

    /// Returns whether the reply to the request that has just run would be deferred until an fsync, or until
    /// its write is in the AOF or has disk space.
    pub fn awaits_fsync(&self, session: &Session) -> bool {
        let is_write = session.revealed_offset == UNASSIGNED_OFFSET && may_have_stored_data(session);
        (is_write || self.persistence.aof.defers_replies())
            && session.revealed_offset.min(self.stream.log.end()) > self.persistence.aof.durable_offset()
    }

    /// Records which data a command has changed, and which changes its reply reveals. Call only if
    /// [`Self::defers_read_replies`].
    #[inline(never)]
    pub fn record_access(&mut self, session: &mut Session, command: ExecutedCommand<'_>) {
        let ExecutedCommand { spec, args, first_key, has_written } = command;
        if spec.flags.intersects(Flags::USES_DATA) {
            let offsets = &mut self.replication.change_offsets;
            let mut has_keys = false;
            let found = for_each_key(spec, args, |_, index| {
                let known = first_key.filter(|key| key.index == index).map(|key| key.slot);
                let slot = Some(known.unwrap_or_else(|| key_slot(args.get(index))));
                has_keys = true;
                session.revealed_offset = session.revealed_offset.max(offsets.latest(slot));
                if has_written {
                    offsets.record(slot);
                }
            });
            let has_keys = has_keys && found.is_ok();
            if spec.flags.contains(Flags::NO_MANDATORY_KEYS) {
                // A script's commands record their own keys. The called function may itself be unconfirmed.
                session.revealed_offset = session.revealed_offset.max(offsets.latest_unkeyed());
            } else if !has_keys || spec.key_specs.iter().any(|keys| keys.begin == BeginSearch::Unknown) {
                session.revealed_offset = session.revealed_offset.max(offsets.latest(None));
            }
            if has_written && !has_keys && spec.flags.contains(Flags::WRITE) {
                offsets.record(None);
            }
        }
        self.assign_change_offsets();
    }

    /// Records a change that no command made, such as an expiry, after it was added to the stream. `slot` is
    /// `None` if the change may affect any key.
    pub fn record_change(&mut self, slot: impl FnOnce() -> Option<SlotIndex>) {
        if self.defers_read_replies() {
            self.replication.change_offsets.record(slot());
            self.assign_change_offsets();
        }
    }

    /// Marks data that a primary has loaded from its files as unconfirmed, because the files may contain
    /// writes that no replica has.
    pub(crate) fn mark_loaded_data_unconfirmed(&mut self) {
        if self.defers_read_replies() && std::mem::take(&mut self.replication.is_from_files) {
            self.record_change(|| None);
        }
    }

    /// Makes the reply to the running request depend on the latest change to `slot`, or to any key if `slot`
    /// is `None`.
    pub fn add_reply_dependency(&self, session: &mut Session, slot: Option<SlotIndex>) {
        if self.defers_read_replies() {
            session.revealed_offset =
                session.revealed_offset.max(self.replication.change_offsets.latest(slot));
        }
    }

    #[inline]
    fn assign_change_offsets(&mut self) {
        if self.stream.is_between_commands() {
            self.replication.change_offsets.assign_pending_offsets(self.stream.log.end());
        }
    }

    /// Applies the `consistency` setting. Changes made before acknowledged mode was enabled are unconfirmed
    /// until replicas have them.
    pub(crate) fn apply_consistency_setting(&mut self) {
        let is_acknowledged = self.config.replication.consistency == Consistency::Acknowledged;
        let was_acknowledged = std::mem::replace(&mut self.waiting.deferred.is_acknowledged, is_acknowledged);
        if is_acknowledged != was_acknowledged {
            self.reset_change_tracking();
            // A node without a stream has had no replica, so no failover can undo its earlier changes.
            if !self.stream.log.is_empty() {
                self.record_change(|| None);
            }
        }
    }

    /// Returns the offset up to which the stream contains no unconfirmed change.
    pub(crate) fn confirmed_offset(&self) -> u64 {
        if self.has_unconfirmed_changes() { self.waiting.deferred.confirmed.0 } else { self.stream.log.end() }
    }

    /// Returns whether this primary or former primary has made changes that are not confirmed.
    pub(crate) fn has_unconfirmed_changes(&self) -> bool {
        self.replication.change_offsets.latest(None) > self.waiting.deferred.confirmed.0
    }

    /// Discards the tracking of this node's own changes, because its data is now a prefix of another
    /// primary's history.
    pub(crate) fn reset_change_tracking(&mut self) {
        self.replication.change_offsets = ChangeOffsets::default();
        self.replication.is_from_files = false;
        self.waiting.deferred.confirmed = Default::default();
    }

    /// Invalidates all state that refers to offsets of the current history, before a full sync starts a new
    /// one at `offset`.
    pub fn invalidate_history_offsets(&mut self, offset: u64) {
        self.fail_deferred_replies(|_| true);
        self.waiting.deferred.fsynced_on_replica = 0;
        self.reset_change_tracking();
        for client in self.clients.others_mut() {
            let session = &mut client.session;
            (session.revealed_offset, session.write_offset) = (0, session.write_offset.min(offset));
            if session.unconfirmed_writes == UnconfirmedWrites::Some {
                session.unconfirmed_writes = UnconfirmedWrites::Lost;
            }
        }
    }

    /// Returns the durability required by the settings.
    #[inline]
    pub(super) fn configured_durability(&self) -> Durability {
        let replicas =
            if self.defers_read_replies() { self.config.replication.ack_replicas as u8 } else { 0 };
        Durability {
            replicas,
            on_other_host: self.writes_wait_for_other_host(),
            on_disk: self.persistence.aof.defers_replies(),
        }
    }

    /// Returns the durability required by the settings or by the client (`CLIENT CONSISTENCY`).
    #[inline]
    fn durability_of(&self, session: &Session) -> Durability {
        let configured = self.configured_durability();
        match session.ack_replicas {
            Some(replicas) if !self.replication.is_replica() => {
                Durability { replicas, on_other_host: configured.on_other_host && replicas > 0, ..configured }
            }
            _ => configured,
        }
    }
}

/// Returns whether the client's last command is neither a read nor a message.
#[inline]
fn may_have_stored_data(session: &Session) -> bool {
    session.last_command.is_none_or(|spec| !spec.flags.intersects(Flags::READONLY | Flags::PUBSUB))
}

/// Returns whether the client's last command is a read. Its side effects, such as an expiry, need no replica.
#[inline]
fn has_run_read(session: &Session) -> bool {
    session.last_command.is_some_and(|spec| spec.flags.contains(Flags::READONLY))
}
