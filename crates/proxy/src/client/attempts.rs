//! Handles the outcome of an attempt: a reply, a rejection or a lost link.

use std::sync::Arc;

use pycluster_protocol::error_code;
use pycluster_protocol::proxy_link::{
    DISK_READ_REPLY, DISK_WAIT_ERROR, KEY_WAIT_ERROR, LARGE_REPLY, SHARED_BYTES_MAX, SKIPPED_REPLY,
    is_transient,
};
use pycluster_resp::frames::{error_text, is_null};
use pycluster_resp::{Reply, parse_i64};

use super::Client;
use super::operation::{Blocking, Encoding, Kind, Role, Scope, State, StoredReply};
use super::segment::WRITE_REPLY_BYTES_MAX;
use crate::backend::{Backend, Lane};

/// How long a client uses private links after a large reply, or after a write has waited for its key.
const ISOLATION_US: u64 = 1_000_000;

const RECORD_LOST_ERROR: &[u8] =
    b"NOACK The reply was lost in a failover and is no longer stored; the command may have been executed";

impl Client {
    /// Handles the reply to an operation.
    #[inline]
    pub(crate) fn receive_reply(&mut self, backend: &mut Backend, index: usize, reply: &[u8]) {
        self.schedule.in_flight -= 1;
        let operation = &self.batch.operations[index];
        if (matches!(reply[0], b'-' | b'?') || operation.details.is_some())
            && self.needs_another_attempt(backend, index, reply)
        {
            return;
        }
        self.record_reply_size(reply.len());
        if reply.len() > WRITE_REPLY_BYTES_MAX && self.batch.operations[index].kind == Kind::Write {
            self.receive_large_write_reply(backend);
        }
        if self.must_drop_reply(index, reply.len()) {
            self.batch.operations[index].state = State::Waiting;
            self.schedule.has_failures = true;
            return;
        }
        let is_next = index == self.batch.head
            && self.batch.operations[index].encoding == Encoding::Verbatim
            && self.batch.groups.front().is_none_or(|group| group.operations.start > index);
        if is_next {
            self.output.raw(reply);
            self.batch.store(index, StoredReply::Buffered(0..0));
            self.batch.head += 1;
        } else {
            // The retry of an earlier read repeats this one, which then needs its record.
            let operation = &mut self.batch.operations[index];
            let token =
                operation.token.take_if(|_| self.schedule.has_failures && operation.kind == Kind::Read);
            self.batch.complete(index, reply);
            self.batch.operations[index].token = token;
        }
    }

    /// Handles a reply that is too large to copy.
    pub(crate) fn receive_large_reply(&mut self, backend: &Backend, index: usize, reply: Vec<u8>) {
        debug_assert!(reply.len() > SHARED_BYTES_MAX);
        self.schedule.in_flight -= 1;
        self.schedule.isolated_until_us = backend.now_us() + ISOLATION_US;
        self.record_reply_size(reply.len());
        self.batch.store(index, StoredReply::Large(Arc::new(reply)));
    }

    /// Handles a rejection after which the node has closed the link.
    pub(crate) fn receive_rejection(&mut self, backend: &mut Backend, index: usize, error: &[u8]) {
        self.schedule.in_flight -= 1;
        let code = error_code(error);
        let text = String::from_utf8_lossy(error);
        let mut words = text.split(' ').skip(1);
        let operation = &mut self.batch.operations[index];
        match code {
            b"TOKENEXPIRED" => {
                if let Some(time_ms) = words.next().and_then(|word| parse_i64(word.as_bytes())) {
                    backend.clock_offset_ms = time_ms - backend.now.unix_ms();
                }
                let may_have_run = operation.may_have_run;
                if let Some(token) = operation.token.take() {
                    backend.token_sources.iter_mut().for_each(|source| source.abandon(&token));
                    self.state.iter_mut().for_each(|state| state.blocking_tokens.abandon(&token));
                }
                if may_have_run {
                    return self.complete_with_error(index, RECORD_LOST_ERROR);
                }
            }
            // A key that migrates on its own leaves the token's record behind, so the write could run twice.
            b"ASK"
                if operation.may_have_run && operation.token.is_some() && operation.kind == Kind::Write =>
            {
                return self.complete_with_error(index, RECORD_LOST_ERROR);
            }
            b"ASK" => {
                // The node has no record of the read, so it has run no later write.
                operation.token.take_if(|_| operation.kind == Kind::Read);
                operation.details_mut().ask =
                    words.nth(1).and_then(|endpoint| backend.routes.redirect_target(endpoint))
            }
            _ if code == error_code(DISK_WAIT_ERROR) => self.move_to_write_link(backend, index),
            _ if code == error_code(KEY_WAIT_ERROR) => {
                self.schedule.isolated_until_us = backend.now_us() + ISOLATION_US
            }
            _ if is_transient(code) => {}
            _ => return self.complete_with_error(index, error),
        }
        self.fail(backend, index, &text, false);
    }

    /// Handles the loss of the link that carried an operation. `sent_to` is the ID of the node that may have run it, and
    /// `is_final` means that the time is up.
    pub(crate) fn lose_link(
        &mut self,
        backend: &mut Backend,
        index: usize,
        cause: &str,
        mut sent_to: Option<u64>,
        is_final: bool,
    ) {
        self.schedule.in_flight -= 1;
        let operation = &mut self.batch.operations[index];
        // The reply to a PUBLISH depends on whether that node has failed, so it waits as a retry does.
        if operation.kind == Kind::Publish && sent_to.is_some() && !operation.details_mut().is_probe {
            (operation.may_have_run, operation.details_mut().publishing_node) = (true, sent_to.take());
        }
        self.fail(backend, index, cause, sent_to.is_some());
        self.batch.operations[index].is_expired |= is_final;
    }

    /// Marks an operation for a retry, unless that could deliver a message twice.
    pub(super) fn fail(&mut self, backend: &mut Backend, index: usize, cause: &str, may_have_run: bool) {
        let operation = &mut self.batch.operations[index];
        let may_have_run = !operation.take_probe() && may_have_run;
        match operation.kind {
            Kind::Publish if may_have_run => return self.batch.complete(index, b":0\r\n"),
            // A server confirms SHUTDOWN by closing the connection.
            _ if may_have_run && operation.encoding == Encoding::Observed(Role::Shutdown) => {
                self.is_closing = true;
                return self.batch.complete(index, b"");
            }
            Kind::Unrepeatable if may_have_run => return self.complete_with_lost_reply(index, cause),
            _ => {}
        }
        let (now_us, timeout_us) = (backend.now_us(), backend.options.timeout_us);
        // Operations must not fail one window after another.
        self.schedule.reply_bytes.get_or_insert(0);
        let operation = &mut self.batch.operations[index];
        // A command that has been blocked since its previous failure gets the full timeout again.
        if let Some(blocking) = operation.blocking()
            && now_us > blocking.sent_us + timeout_us / 10
            && blocking.deadline_us.is_none_or(|deadline_us| blocking.sent_us < deadline_us)
            && operation.state == State::Sent
        {
            operation.deadline_us = None;
        }
        operation.is_expired = now_us >= *operation.deadline_us.get_or_insert(now_us + timeout_us);
        operation.state = State::Waiting;
        operation.may_have_run |= may_have_run;
        cause.clone_into(&mut operation.details_mut().failure);
        self.schedule.has_failures = true;
        backend.counters.retries += 1;
    }

    /// Completes a PUBLISH whose reply was lost, now that the node `primary` serves its shard. After a failover, the
    /// subscribers have been disconnected. Otherwise they could miss the message unnoticed, so the client gets an error.
    #[cold]
    pub(super) fn complete_lost_publish(&mut self, index: usize, primary: u64) {
        let details = self.batch.operations[index].details_mut();
        if details.publishing_node.is_some_and(|node| node != primary) {
            return self.batch.complete(index, b":0\r\n");
        }
        let cause = details.failure.clone();
        self.complete_with_lost_reply(index, &cause);
    }

    fn complete_with_lost_reply(&mut self, index: usize, cause: &str) {
        let text = format!("NOACK The reply was lost ({cause}); the command may have been executed");
        self.complete_with_error(index, text.as_bytes());
    }

    pub(crate) fn complete_with_error(&mut self, index: usize, text: &[u8]) {
        let mut reply = Reply::default();
        reply.error_bytes(text);
        // The retry of an earlier read must not repeat this one, which loses its token and could see a later write.
        self.batch.operations[index].scope = Scope::None;
        self.batch.complete(index, &reply.take_all());
    }

    /// Schedules another attempt if `reply` is not the operation's result.
    #[cold]
    fn needs_another_attempt(&mut self, backend: &mut Backend, index: usize, reply: &[u8]) -> bool {
        let is_drained = backend.draining_since_us.is_some() && !self.is_leaving();
        let operation = &mut self.batch.operations[index];
        let is_shortened = operation.blocking().is_some_and(|blocking| blocking.is_shortened);
        if operation.take_probe() {
            // The next attempt needs no backoff.
            (operation.state, self.schedule.retries) = (State::Waiting, 0);
            return true;
        }
        if reply == LARGE_REPLY {
            self.schedule.isolated_until_us = backend.now_us() + ISOLATION_US;
        } else if reply == SKIPPED_REPLY {
            self.receive_skip(backend, index);
        } else if reply == DISK_READ_REPLY {
            self.move_to_write_link(backend, index);
        } else if is_shortened && is_null(reply) && is_drained {
            // The command has consumed nothing. A null reply would claim that its timeout has passed.
            self.batch.complete(index, b"");
            self.is_closing = true;
            return true;
        } else if is_shortened && is_null(reply) {
            (operation.token, operation.may_have_run, operation.deadline_us) = (None, false, None);
        } else {
            // These errors come from the command's handler or replace its reply, so they do not close the link.
            let Some(error) = error_text(reply) else { return false };
            let may_have_run = match error_code(error) {
                // A script or WAIT can return the same code as its result.
                b"NOACK"
                    if error.starts_with(b"NOACK the write ") || error.starts_with(b"NOACK the reply ") =>
                {
                    true
                }
                b"UNBLOCKED" if operation.blocking().is_some() && !error.ends_with(b"CLIENT UNBLOCK") => {
                    false
                }
                // A restarted primary is a replica until the cluster map names it again.
                b"ERR" if operation.blocking().is_some() && is_wait_on_replica(error) => false,
                b"MOVED" | b"CLUSTERDOWN" if operation.is_barrier || operation.blocking().is_some() => false,
                b"MOVED" if operation.lane == Lane::Subscription => false,
                _ => return false,
            };
            self.fail(backend, index, &String::from_utf8_lossy(error), may_have_run);
            return true;
        }
        self.batch.operations[index].state = State::Waiting;
        self.schedule.has_failures = true;
        true
    }
}

fn is_wait_on_replica(error: &[u8]) -> bool {
    [&b"ERR WAIT cannot be used with replica"[..], b"ERR WAITAOF cannot be used with replica"]
        .iter()
        .any(|start| error.starts_with(start))
}

impl Blocking {
    /// Sets the timeout argument for an attempt that may wait for at most `limit_us`, and returns its timeout.
    pub(super) fn begin_attempt(&mut self, now_us: u64, limit_us: Option<u64>) -> u64 {
        let remaining_us =
            self.deadline_us.map_or(u64::MAX, |deadline_us| deadline_us.saturating_sub(now_us));
        let wait_us = remaining_us.min(limit_us.unwrap_or(u64::MAX));
        (self.sent_us, self.is_shortened) = (now_us, wait_us < remaining_us);
        let wait_ms = if wait_us == u64::MAX { 0 } else { wait_us.div_ceil(1_000).max(1) };
        let text = if self.is_in_seconds {
            format!("{}.{:03}", wait_ms / 1_000, wait_ms % 1_000)
        } else {
            wait_ms.to_string()
        };
        self.args[self.timeout_index] = text.into_bytes();
        wait_us
    }
}
