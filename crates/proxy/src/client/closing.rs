//! Closes a client's connection without losing the reply to a command that has run.
//!
//! - A blocked command is cancelled by half-closing its link. The node then either replies or unblocks the command,
//!   and closes the link. A retry with the same token resolves the outcome if the link fails instead.
//! - Closing a socket that has unread input resets the connection, which discards the replies that are still in
//!   transit. The socket is therefore half-closed first, and lingers until the client has received them.

use pycluster_system::tcp_liveness::has_undelivered_output;

use super::Client;
use super::operation::{Kind, State};
use crate::backend::Backend;

/// How long a command may block while the proxy drains.
pub(super) const DRAIN_BLOCK_US: u64 = 50_000;
/// A client is quiet once it has sent nothing for this long.
const QUIET_US: u64 = 100_000;
/// How long a draining proxy runs further requests of a client that is in a pipeline or a transaction.
const DRAIN_GRACE_US: u64 = 1_000_000;
const LINGER_US_MAX: u64 = 10_000_000;
/// The rest of an oversized argument is discarded until the client pauses for this long, or until the timeout.
const OVERSIZED_QUIET_US: u64 = 1_000_000;
const OVERSIZED_TIMEOUT_US: u64 = 60_000_000;

impl Client {
    /// Stops parsing the client's requests at the next good opportunity. The drain began at `since_us`.
    #[cold]
    pub(crate) fn drain(&mut self, backend: &mut Backend, since_us: u64) {
        let now_us = backend.now_us();
        self.cancel_blocked(backend, now_us + DRAIN_BLOCK_US);
        let is_in_transaction = match &self.dedicated {
            Some(dedicated) => dedicated.state.transaction.is_some() || dedicated.state.is_watching,
            None => {
                self.state.as_ref().is_some_and(|state| state.transaction.is_some() || state.watch.is_some())
            }
        };
        // A close that accompanies a response cannot cross the next request of a client that does not pipeline.
        let is_between_requests = !self.output.queue.is_empty() || now_us > self.active_us + QUIET_US;
        if !self.is_closing && self.is_idle() && !is_in_transaction && is_between_requests {
            self.connection.cork();
            self.is_closing = true;
        }
        self.is_closing |= now_us > since_us + DRAIN_GRACE_US;
    }

    /// Takes the next step of closing the connection, if it is closing. Returns true once it can be dropped.
    #[inline]
    pub(crate) fn poll_close(&mut self, backend: &mut Backend) -> bool {
        (self.is_aborted || self.is_closing || self.is_input_closed || self.is_output_closed)
            && self.continue_closing(backend)
    }

    /// Returns whether the client has disconnected, and its blocking command has not ended yet.
    pub(crate) fn is_cancelling(&self) -> bool {
        self.is_input_closed && self.is_blocked()
    }

    /// Lets all workers detect the client's disconnect, if its latest operation is a blocking write.
    pub(crate) fn register_consumer(&mut self, backend: &Backend) {
        if self
            .batch
            .operations
            .last()
            .is_some_and(|last| last.kind == Kind::Write && last.blocking().is_some())
            && !std::mem::replace(&mut self.is_consumer, true)
            && let Err(error) = backend.shared.consumers.add(&self.connection)
        {
            self.abort(&format!("its socket cannot be watched: {error}"));
        }
    }

    /// Returns whether the connection is half-closed and waits for the client.
    pub(crate) fn is_lingering(&self) -> bool {
        self.half_closed_us.is_some()
    }

    #[cold]
    fn continue_closing(&mut self, backend: &mut Backend) -> bool {
        if self.is_aborted {
            return true;
        }
        if self.is_cancelling() {
            // As in Redis, a client that disconnects while it is blocked consumes nothing more. It may have only
            // half-closed its connection, so it still gets what its command has already consumed.
            if self.cancel_blocked(backend, 0) {
                backend.add_subscriber(self.key);
            }
            let operation = &self.batch.operations[self.batch.head];
            return operation.kind != Kind::Write || operation.state != State::Sent;
        }
        let has_ended = self.is_closing || (self.is_input_closed && self.needs_input);
        if !has_ended || !self.batch.is_empty() {
            return false;
        }
        self.close_links(backend, |_| true);
        let has_sent_all = self.output.queue.is_empty() && !self.connection.transport.has_unsent();
        self.is_output_closed || (has_sent_all && (self.is_input_closed || self.linger(backend.now_us())))
    }

    /// Half-closes the connection. Returns true once closing it can no longer discard a reply.
    fn linger(&mut self, now_us: u64) -> bool {
        let is_delivered = !has_undelivered_output(&self.connection.socket);
        let since_us = *self.half_closed_us.get_or_insert_with(|| {
            self.connection.half_close();
            now_us
        });
        if self.parser.has_refused_bulk() {
            return (is_delivered && now_us > self.active_us + OVERSIZED_QUIET_US)
                || now_us > since_us + OVERSIZED_TIMEOUT_US;
        }
        // A client that is still sending gets time to notice the EOF, because some systems discard even
        // acknowledged data on a reset.
        (is_delivered && now_us > since_us.min(self.active_us) + QUIET_US)
            || now_us > since_us + LINGER_US_MAX
    }

    /// Cancels the attempts that could stay blocked after `limit_us`. Returns whether there were any.
    fn cancel_blocked(&mut self, backend: &mut Backend, limit_us: u64) -> bool {
        let mut has_cancelled = false;
        for key in self.state.iter().flat_map(|state| &state.links) {
            if let Some(link) = backend.links.get_mut(*key).filter(|link| link.blocked_until_us > limit_us) {
                (link.blocked_until_us, link.active_us) = (0, backend.now.monotonic_us);
                link.connection.half_close();
                has_cancelled = true;
            }
        }
        has_cancelled
    }
}
