//! Decides when a client's operations are sent and retried, so that commands on the same keys run in order.
//!
//! Operations are sent in order, and a node executes nothing after a request that it tells the proxy to retry.
//! Three rules cover the remaining cases:
//!
//! - After a failure, nothing is sent until all of the client's operations have been answered or have failed.
//!   The failed ones are then sent again in order.
//! - All operations in flight were routed with the same epoch and use the same kind of link. An operation that
//!   follows an ASK redirect is sent alone, because the other operations of its slot go to another node.
//! - A write waits for the replies of earlier reads of the same slot, except in a segment (`segment.rs`).

use std::rc::Rc;
use std::sync::Arc;

use pycluster_protocol::proxy_link::{CACHING_COMMAND, READY_COMMAND, RETRIED_COMMAND};
use pycluster_resp::Reply;
use pycluster_resp::slot::SlotSet;
use pycluster_store::once::TOKEN_ARGS;
use pycluster_system::sockets::MAX_CLIENTS_ERROR;
use rustix::io::Errno;

use super::Client;
use super::batch::OPERATIONS_MAX;
use super::closing::DRAIN_BLOCK_US;
use super::operation::{Encoding, Kind, Operation, Role, Scope, State};
use super::segment::Segment;
use crate::backend::{Backend, Lane, Pending, RoundWaiter};
use crate::redis::is_subscribing;
use crate::routes::{Destination, Route};
use crate::table::Key;

/// The delay before the second retry. The first is immediate, and each later delay is twice the previous one.
const BACKOFF_FIRST_US: u64 = 500;
const BACKOFF_DOUBLINGS_MAX: u32 = 6;

/// A routing epoch that differs from the current one.
pub(super) const OTHER_EPOCH: u64 = u64::MAX;

/// The end of the error for a write that has timed out without reaching a node.
pub(crate) const NOT_EXECUTED: &str = "; the command was not executed";

/// The progress of sending a batch.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// The index of the next operation to consider.
    pub(super) next: usize,
    pub(crate) in_flight: usize,
    /// The routing epoch and the lane of the operations in flight.
    epoch: u64,
    pub(super) lane: Lane,
    /// The nodes to which the operations in flight have used the write link, as a mask (`write_link.rs`).
    pub(super) write_link_nodes: u64,
    /// The union of the scope masks of the reads in flight.
    read_mask: u64,
    /// The operations in flight are all PUBLISH commands or, on a dedicated link, have followed one.
    is_publishing: bool,
    pub(super) segment: Segment,
    pub(super) no_segments_until_us: u64,
    pub(crate) has_failures: bool,
    /// The number of times that the batch has been retried.
    pub(super) retries: u32,
    /// Nothing is sent before this time, unless the routes change.
    pub(crate) paused_until_us: u64,
    /// Until this time, the client sends one operation at a time on private links, because its replies are large.
    pub(crate) isolated_until_us: u64,
    /// The estimated size of a reply (`flow.rs`).
    pub reply_bytes: Option<usize>,
    pub(crate) awaits_round: bool,
    /// The latest round that has been completed for this batch.
    round: RoundWaiter,
}

impl Schedule {
    #[inline]
    pub(crate) fn reset(&mut self) {
        (self.next, self.retries, self.paused_until_us, self.round.operations_end) = (0, 0, 0, 0);
    }

    pub(crate) fn complete_round(&mut self, round: RoundWaiter) {
        (self.round, self.awaits_round) = (round, false);
    }
}

impl Client {
    /// Sends the operations that may be sent now. An operation that has timed out gets an error instead.
    #[inline]
    pub(super) fn send_operations(&mut self, backend: &mut Backend) {
        if self.schedule.has_failures {
            if self.schedule.in_flight > 0 {
                return;
            }
            // A retry could consume data for a client that has disconnected.
            if self.is_cancelling() {
                self.is_aborted = true;
                return;
            }
            self.begin_retry(backend);
        }
        if self.schedule.in_flight == 0 {
            self.schedule.segment = Segment::None;
            if self.schedule.next + 1 < self.batch.operations.len() {
                self.send_segment(backend);
            }
        }
        if self.schedule.segment == Segment::None {
            self.send_until(backend, self.batch.operations.len());
        }
    }

    /// Sends the operations before index `end` until one must wait.
    pub(super) fn send_until(&mut self, backend: &mut Backend, end: usize) {
        // A timeout can truncate the batch.
        while self.schedule.next < end.min(self.batch.operations.len())
            && self.schedule.paused_until_us <= backend.now_us()
        {
            let index = self.schedule.next;
            if self.batch.operations[index].state == State::Waiting && !self.try_send(backend, index) {
                return;
            }
            self.schedule.next += 1;
        }
    }

    #[cold]
    fn begin_retry(&mut self, backend: &Backend) {
        let schedule = &mut self.schedule;
        (schedule.has_failures, schedule.next) = (false, self.batch.head);
        if schedule.retries > 0 && schedule.epoch == backend.routes.epoch {
            let delay_us = BACKOFF_FIRST_US << (schedule.retries - 1).min(BACKOFF_DOUBLINGS_MAX);
            schedule.paused_until_us = backend.now_us() + delay_us;
        }
        schedule.retries += 1;
        // A later read must not return an older value than a repeated one, so it is repeated too. The rule is transitive,
        // so the reads that stay answered are not repeated by a later retry either.
        let mut repeated = SlotSet::default();
        let (mut repeats_any, mut repeats_all) = (false, false);
        for operation in self.batch.operations[self.batch.head..]
            .iter_mut()
            .filter(|operation| operation.kind == Kind::Read)
        {
            let overlaps = match operation.scope {
                Scope::None => false,
                Scope::Slot(slot) => repeats_all || repeated.contains(slot),
                Scope::All => repeats_any,
            };
            if overlaps && operation.state == State::Done {
                operation.state = State::Waiting;
                if operation.token.is_some() {
                    operation.may_have_run = true;
                    operation.details_mut();
                }
            }
            match (operation.state, operation.scope) {
                (State::Waiting, Scope::Slot(slot)) => {
                    repeated.insert(slot);
                    repeats_any = true;
                }
                (State::Waiting, Scope::All) => (repeats_any, repeats_all) = (true, true),
                _ => {}
            }
            // Only the retry of a read that may have been recorded needs its token.
            operation.token.take_if(|_| operation.state == State::Done || !operation.may_have_run);
        }
    }

    /// Sends or completes one operation. Returns false if it must wait.
    #[inline]
    fn try_send(&mut self, backend: &mut Backend, index: usize) -> bool {
        let now_us = backend.now_us();
        let operation = &self.batch.operations[index];
        if operation.awaits_checks && self.batch.head < index {
            return false;
        }
        let is_isolated = now_us < self.schedule.isolated_until_us
            && self.dedicated.is_none()
            && operation.details.as_ref().is_none_or(|details| details.pool.is_none());
        let lane = self.lane_at_redis_port(operation, now_us).unwrap_or_else(|| {
            let is_tracked = operation.scope != Scope::None && self.tracking().is_some();
            if (is_isolated || is_tracked) && operation.lane == Lane::Shared {
                Lane::Private
            } else {
                operation.lane
            }
        });
        if (is_isolated && self.schedule.in_flight > 0) || !self.has_capacity_for(index) {
            return false;
        }
        if self.schedule.in_flight > 0 && self.must_wait(backend, index, lane) {
            return false;
        }
        let ask = operation.details.as_ref().and_then(|details| details.ask);
        let Operation { deadline_us, is_expired, mut needs_round, route, .. } = *operation;
        // Other clients' rounds would not wait for this client's subscriptions if it waited for one itself.
        if operation.runs_script && backend.shared.has_unconfirmed_subscriptions() && !is_subscribing(self) {
            (needs_round, self.batch.operations[index].needs_round) = (true, true);
        }
        match backend.resolve(ask.unwrap_or(route)) {
            Destination::Node(_) if is_expired => self.time_out(backend, index),
            Destination::Node(_) if needs_round && !self.has_completed_round(backend, index) => return false,
            Destination::Node(_) if ask.is_some() && self.schedule.in_flight > 0 => return false,
            Destination::Node(node) if ask.is_some() => {
                let is_sent = self.send_to(backend, index, node, lane);
                if is_sent {
                    self.schedule.epoch = OTHER_EPOCH;
                }
                return is_sent;
            }
            Destination::Node(node) => return self.send_to(backend, index, node, lane),
            Destination::Gone if ask.is_some() => {
                self.batch.operations[index].details_mut().ask = None;
                return self.try_send(backend, index);
            }
            // The merged reply omits a part that has no reply.
            Destination::Gone => self.batch.complete(index, b""),
            Destination::Unavailable(since_us) => {
                // Once a shard has been down for the entire timeout, new requests fail at once.
                let limit_us = since_us.unwrap_or(now_us) + backend.options.timeout_us;
                let deadline_us = deadline_us.map_or(limit_us, |deadline_us| deadline_us.min(limit_us));
                let operation = &mut self.batch.operations[index];
                operation.deadline_us = Some(deadline_us);
                if now_us < deadline_us {
                    self.schedule.paused_until_us = deadline_us;
                    return false;
                }
                "it has no primary".clone_into(&mut operation.details_mut().failure);
                self.time_out(backend, index);
            }
        }
        true
    }

    /// Returns whether a round has been completed for an operation, and otherwise requests one.
    fn has_completed_round(&mut self, backend: &mut Backend, index: usize) -> bool {
        let (schedule, reroutes) = (&mut self.schedule, backend.reroutes);
        let is_complete = index < schedule.round.operations_end && schedule.round.reroutes == reroutes;
        if !is_complete && !std::mem::replace(&mut schedule.awaits_round, true) {
            let operations_end = self.batch.operations.len();
            backend.round_waiters.push(RoundWaiter { client: self.key, operations_end, reroutes });
        }
        is_complete
    }

    /// Returns whether an operation must wait for the operations in flight.
    #[inline]
    fn must_wait(&self, backend: &Backend, index: usize, lane: Lane) -> bool {
        let (schedule, operation) = (&self.schedule, &self.batch.operations[index]);
        if operation.is_barrier || schedule.epoch != backend.routes.epoch || schedule.lane != lane {
            return true;
        }
        match operation.kind {
            Kind::Read => false,
            // One link preserves the order. A pipeline's first message still waits, so that a primary that has
            // already failed gets only commands that can be retried.
            Kind::Publish if lane == Lane::Dedicated => !schedule.is_publishing,
            // A message often announces an earlier write, which may be on another shard.
            Kind::Publish => {
                !schedule.is_publishing || self.batch.operations[index - 1].route != operation.route
            }
            _ if schedule.read_mask & operation.scope.mask() == 0 => false,
            _ if schedule.segment == Segment::Sending => false,
            Kind::Write | Kind::Idempotent | Kind::Unrepeatable => {
                let earlier = &self.batch.operations[self.batch.head..index];
                let conflicts = |other: &Operation| {
                    other.kind == Kind::Read
                        && other.state != State::Done
                        && other.scope.overlaps(operation.scope)
                };
                // Waiting is always safe, and avoids a quadratic search in a request with thousands of parts.
                earlier.len() > OPERATIONS_MAX || earlier.iter().any(conflicts)
            }
        }
    }

    /// Writes an operation to a link. Returns false if the later operations must wait.
    #[inline]
    fn send_to(&mut self, backend: &mut Backend, index: usize, node: usize, lane: Lane) -> bool {
        let operation = &self.batch.operations[index];
        let (kind, scope) = (operation.kind, operation.scope);
        let has_details = operation.details.is_some();
        if has_details && self.abort_unwatched_transaction(backend, index, node) {
            return true;
        }
        let Some(shared) = self.choose_shared_link(backend, index, node, lane) else { return false };
        let pool = self.batch.operations[index].details.as_ref().and_then(|details| details.pool.as_ref());
        let opened = match lane {
            Lane::Shared => backend.shared_link(pool.unwrap_or(&self.pool), node, shared),
            Lane::Dedicated => {
                self.batch.operations[index].lane = lane;
                self.dedicated_link(backend, node)
            }
            _ => self.own_link(backend, pool.map(Rc::clone), node, lane),
        };
        if self.schedule.in_flight == 0 {
            let schedule = &mut self.schedule;
            (schedule.epoch, schedule.lane, schedule.read_mask, schedule.is_publishing) =
                (backend.routes.epoch, lane, 0, kind == Kind::Publish);
        }
        let key = match opened {
            Ok(key) => key,
            Err(Errno::MFILE | Errno::NFILE) => {
                self.fail(backend, index, MAX_CLIENTS_ERROR, false);
                return false;
            }
            Err(error) => {
                self.fail(backend, index, &format!("cannot connect to its primary: {error}"), false);
                return false;
            }
        };
        if kind == Kind::Publish && backend.links.get(key).is_some_and(|link| link.awaits_handshake) {
            self.send_probe(backend, index, key);
            return false;
        }
        if kind == Kind::Publish && self.batch.operations[index].may_have_run {
            self.complete_lost_publish(index, backend.routes.nodes[node].id);
            return true;
        }
        let operation = &mut self.batch.operations[index];
        // Each rejection closes the link, so a pipeline would otherwise renew only one token per reconnection.
        if has_details && !operation.may_have_run {
            operation.token.take_if(|token| token.has_rejected_session());
        }
        if kind == Kind::Write && operation.token.is_none() {
            self.assign_token(backend, index, node);
        }
        if self.schedule.segment == Segment::Sending {
            self.add_to_segment(backend, index, node, key);
        }
        backend.link_being_written = key;
        if has_details {
            self.write_detailed(backend, index, node, key);
        } else {
            self.write_operation(backend, index, key, 0, |_| false);
        }
        backend.link_being_written = Key::default();
        if self.batch.operations[index].encoding == Encoding::Observed(Role::Sync) {
            backend.links.get_mut(key).into_iter().for_each(|link| link.expects_stream = true);
        }
        self.batch.operations[index].state = State::Sent;
        self.schedule.in_flight += 1;
        self.schedule.read_mask |= if kind == Kind::Read { scope.mask() } else { 0 };
        self.schedule.is_publishing &= kind == Kind::Publish || lane == Lane::Dedicated;
        true
    }

    /// Sends a request without effect in place of a PUBLISH, which follows the reply. An exiting node closes new links
    /// without reading them. That is indistinguishable from a lost reply, after which a PUBLISH cannot be retried.
    #[cold]
    fn send_probe(&mut self, backend: &mut Backend, index: usize, key: Key) {
        let now_us = backend.now_us();
        let Some(link) = backend.link_for_writing(key) else { return };
        link.output.array(1);
        link.output.bulk(READY_COMMAND);
        link.push_pending(Pending { client: self.key, operation: index as u32, leading_replies: 0 }, now_us);
        let operation = &mut self.batch.operations[index];
        (operation.state, operation.details_mut().is_probe) = (State::Sent, true);
        self.schedule.in_flight += 1;
        self.schedule.has_failures = true;
    }

    #[inline]
    fn assign_token(&mut self, backend: &mut Backend, index: usize, node: usize) {
        // A blocked command would keep the other clients' records from being acknowledged.
        let token = if self.batch.operations[index].blocking().is_some() {
            let (now_ms, ttl_ms) = backend.token_times_ms();
            self.state_mut().blocking_tokens.issue(now_ms, ttl_ms)
        } else {
            backend.issue_token(node)
        };
        let operation = &mut self.batch.operations[index];
        (operation.token, operation.token_shard_id) = (Some(token), backend.routes.nodes[node].shard_id);
        self.first_write_epoch.get_or_insert(backend.routes.epoch);
    }

    /// Replies null to a transaction whose watched keys are no longer watched, unless it may have run.
    #[cold]
    fn abort_unwatched_transaction(&mut self, backend: &Backend, index: usize, node: usize) -> bool {
        let operation = &self.batch.operations[index];
        let Some(watch_link) = operation.details.as_ref().and_then(|details| details.watch_link) else {
            return false;
        };
        let is_watched =
            backend.links.get(watch_link).is_some_and(|link| link.node_id == backend.routes.nodes[node].id);
        let is_first_attempt = operation.deadline_us.is_none();
        if (is_watched && is_first_attempt) || (operation.may_have_run && operation.kind == Kind::Write) {
            return false;
        }
        let mut reply = Reply::new(self.output.protocol);
        reply.null_array();
        self.batch.complete(index, &reply.take_all());
        true
    }

    /// Writes an operation that needs preparatory commands, or whose main command depends on the attempt.
    #[cold]
    fn write_detailed(&mut self, backend: &mut Backend, index: usize, node: usize, key: Key) {
        let (now_us, (_, ttl_ms)) = (backend.now_us(), backend.token_times_ms());
        let shared = Arc::clone(&backend.shared);
        let drain_limit_us = backend.draining_since_us.filter(|_| !self.is_leaving()).map(|_| DRAIN_BLOCK_US);
        let operation = &mut self.batch.operations[index];
        let (has_token, may_have_run) = (operation.token.is_some(), operation.may_have_run);
        let may_publish = operation.runs_script || operation.needs_round;
        let is_other_shard = has_token && operation.token_shard_id != backend.routes.nodes[node].shard_id;
        let (Some(link), Some(details)) = (backend.link_for_writing(key), &mut operation.details) else {
            return;
        };
        let mut leading_replies = 0;
        details.scripts.iter().for_each(|digest| link.load_script(&shared, digest, now_us));
        details.is_rerouted |= is_other_shard;
        if details.is_rerouted && may_have_run {
            link.write_unanswered(&[b"ONCE", b"REROUTED"], now_us);
        }
        if has_token && may_have_run && details.blocking.is_none() {
            if link.lane == Lane::Dedicated {
                link.write_unanswered(&[RETRIED_COMMAND], now_us);
            } else if may_publish {
                link.write_unanswered(&[b"ONCE", b"RETRIED"], now_us);
            }
        }
        if details.has_caching {
            link.write_unanswered(&[CACHING_COMMAND], now_us);
        }
        if details.ask.take().is_some() {
            link.output.raw(b"*1\r\n$6\r\nASKING\r\n");
            leading_replies += 1;
        }
        // A blocking command must end while its token's session is valid.
        let limit_us = drain_limit_us.or(has_token.then_some(ttl_ms as u64 * 1_000 / 4));
        let wait_us = details.blocking.as_mut().map(|blocking| blocking.begin_attempt(now_us, limit_us));
        // The watch was lost with its link. DISCARD returns the reply of the EXEC if it ran, and otherwise null.
        let resolves_exec = details.watch_link.is_some() && may_have_run;
        let blocking = details.blocking.take();
        self.write_operation(backend, index, key, leading_replies, |out| {
            blocking.iter().flat_map(|blocking| &blocking.args).for_each(|arg| out.bulk(arg));
            if resolves_exec {
                out.bulk(b"DISCARD");
            }
            resolves_exec || blocking.is_some()
        });
        self.batch.operations[index].details_mut().blocking = blocking;
        if let (Some(wait_us), Some(link)) = (wait_us, backend.links.get_mut(key)) {
            link.blocked_until_us = now_us.saturating_add(wait_us);
        }
    }

    /// Writes an operation's commands. `replace_body` may write other arguments for the main command, and
    /// returns whether it has.
    #[inline(always)]
    fn write_operation(
        &self,
        backend: &mut Backend,
        index: usize,
        key: Key,
        leading_replies: u32,
        replace_body: impl FnOnce(&mut Reply) -> bool,
    ) {
        let (operation, now_us) = (&self.batch.operations[index], backend.now_us());
        let Some(link) = backend.link_for_writing(key) else { return };
        let out = &mut link.output;
        if !operation.prefix.is_empty() {
            self.batch.copy_request(operation.prefix.clone(), out);
        }
        out.array(operation.arg_count + operation.token.as_ref().map_or(0, |_| TOKEN_ARGS));
        if let Some(token) = &operation.token {
            token.write(out);
        }
        if !replace_body(out) {
            self.batch.copy_request(operation.body.clone(), out);
        }
        let leading_replies = leading_replies + operation.prefix_replies;
        link.push_pending(Pending { client: self.key, operation: index as u32, leading_replies }, now_us);
    }

    /// Completes an operation that has used up its time with an error.
    #[cold]
    fn time_out(&mut self, backend: &mut Backend, index: usize) {
        backend.counters.timeouts += 1;
        let is_part = self
            .batch
            .groups
            .iter()
            .any(|group| group.operations.len() > 1 && group.operations.contains(&index));
        let operation = &mut self.batch.operations[index];
        let shard = match operation.route {
            Route::Slot(slot) if backend.options.is_sharded => format!("The shard of slot {}", slot.get()),
            _ => "A shard".to_owned(),
        };
        // Clients retry after CLUSTERDOWN, so it must mean that a retry is safe.
        let (code, outcome) = match (operation.kind, operation.may_have_run) {
            (Kind::Read | Kind::Idempotent, _) => ("CLUSTERDOWN", ""),
            (_, true) => ("NOACK", "; the command may have been executed"),
            (_, false) => ("CLUSTERDOWN", NOT_EXECUTED),
        };
        let seconds = backend.options.timeout_us as f64 / 1e6;
        let cause = &operation.details_mut().failure;
        // The other parts of a split write may have run, which `Merge::write_error` reports from the full text.
        let is_whole_refusal = code == "CLUSTERDOWN" && (outcome.is_empty() || !is_part);
        let text = if is_whole_refusal && cause == MAX_CLIENTS_ERROR {
            cause.clone()
        } else {
            format!("{code} {shard} has been unavailable for {seconds} s ({cause}){outcome}")
        };
        self.complete_with_error(index, text.as_bytes());
        // The later requests would run in another state than the client expects.
        if let Encoding::Observed(Role::Session | Role::Subscription | Role::Queued) =
            self.batch.operations[index].encoding
        {
            self.batch.truncate(index + 1);
            self.is_closing = true;
        }
    }
}
