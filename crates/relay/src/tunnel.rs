//! Forwards the traffic of a client that the primary has accepted.
//!
//! The relay ends a connection by half-closing it towards the primary. The primary then answers the commands
//! that it has received, cancels a blocking command that has not consumed anything, and closes its side. No
//! reply is lost, although the relay does not parse commands.

use std::time::{Duration, Instant};

use pycluster_system::tcp_liveness::{has_undelivered_output, reset_on_close};
use rustix::net::{Shutdown, shutdown};

use crate::flow::{Endpoint, Flow, FlowError};
use crate::pair::NextAction;

/// How long a former primary still receives requests, and how long it may then be silent.
const OLD_PRIMARY_GRACE: Duration = Duration::from_millis(500);
/// How long a client may keep a connection that the primary has closed. Matches the kernel's timeout for
/// half-closed connections.
const HALF_CLOSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Idle time after which a connection is considered quiescent. An active client sends its next command
/// sooner.
const IDLE_THRESHOLD: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(crate) struct Tunnel {
    to_primary: Flow,
    to_client: Flow,
    /// True once the client's input is discarded instead of forwarded.
    is_input_closed: bool,
    /// Since when the route names another primary.
    superseded_at: Option<Instant>,
    /// When replies last arrived or waited for the client.
    replied_at: Instant,
    /// When data was last copied. `is_answered` is true if that data included a reply.
    copied_at: Instant,
    is_answered: bool,
}

impl Tunnel {
    /// Creates a tunnel. `received` holds the bytes that followed the handshake response.
    pub(crate) fn new(received: &[u8], now: Instant) -> Self {
        let mut to_client = Flow::default();
        to_client.enqueue(received);
        Self {
            to_primary: Flow::default(),
            to_client,
            is_input_closed: false,
            superseded_at: None,
            replied_at: now,
            copied_at: now,
            is_answered: true,
        }
    }

    /// Records whether the route names another primary. It may do so only briefly.
    pub(crate) fn set_superseded(&mut self, is_superseded: bool, now: Instant) {
        self.superseded_at = is_superseded.then(|| self.superseded_at.unwrap_or(now));
    }

    /// Returns true if no request appears to be in flight, judging by traffic alone.
    pub(crate) fn is_idle(&self, now: Instant) -> bool {
        let is_drained = self.to_primary.is_empty() && self.to_client.is_empty() && self.is_answered;
        is_drained && now >= self.copied_at + IDLE_THRESHOLD
    }

    /// Returns true if the primary has closed the connection and the client has received all of its replies.
    pub(crate) fn is_delivered(&self, client: &Endpoint) -> bool {
        self.to_client.eof_forwarded && !has_undelivered_output(&client.socket)
    }

    /// Stops forwarding the client's requests, which makes the primary close the connection.
    pub(crate) fn close_input(&mut self, upstream: Option<&Endpoint>) {
        if !std::mem::replace(&mut self.is_input_closed, true)
            && let Some(upstream) = upstream
        {
            // This fails only if the connection is already closed.
            let _ = shutdown(&upstream.socket, Shutdown::Write);
        }
    }

    /// Copies the available data in both directions. `upstream` is `None` once the primary is lost.
    pub(crate) fn forward(
        &mut self,
        client: &mut Endpoint,
        upstream: &mut Option<Endpoint>,
        buffer: &mut [u8],
        now: Instant,
    ) -> NextAction {
        let before = (self.to_primary.read_bytes, self.to_client.read_bytes);
        let had_replies = !self.to_client.is_empty();
        if self.superseded_at.is_some_and(|at| now >= at + OLD_PRIMARY_GRACE) {
            self.close_input(upstream.as_ref());
        }
        let target = upstream.as_ref().filter(|_| !self.is_input_closed);
        let has_more_input = match self.to_primary.pump(Some(&mut *client), target, buffer) {
            Ok(has_more) => has_more,
            Err(FlowError::Source) => return abort(client, upstream),
            Err(FlowError::Target) => {
                // The replies that the primary has already sent are still forwarded.
                self.is_input_closed = true;
                true
            }
        };
        let has_more_output = match self.to_client.pump(upstream.as_mut(), Some(client), buffer) {
            Ok(has_more) => has_more,
            // The primary answers a half-close with a reset, which follows its last reply and avoids TIME_WAIT.
            Err(FlowError::Source) if self.is_input_closed || self.to_primary.eof_forwarded => {
                *upstream = None;
                true
            }
            Err(FlowError::Source) => return self.lose_primary(client, upstream),
            Err(FlowError::Target) => return abort(client, upstream),
        };
        if (self.to_primary.read_bytes, self.to_client.read_bytes) != before {
            (self.copied_at, self.is_answered) = (now, self.to_client.read_bytes > before.1);
        }
        if had_replies || self.to_client.read_bytes > before.1 {
            self.replied_at = now;
        }
        if self.to_client.eof_forwarded && self.to_primary.eof_forwarded {
            return NextAction::Close;
        }
        if has_more_input || has_more_output {
            return NextAction::Continue;
        }
        if self.to_client.eof_forwarded {
            let deadline = self.replied_at + HALF_CLOSE_TIMEOUT;
            return if now < deadline { NextAction::WakeAt(deadline) } else { NextAction::Close };
        }
        let Some(superseded_at) = self.superseded_at.filter(|_| self.to_client.is_empty()) else {
            return NextAction::Wait;
        };
        let deadline = superseded_at.max(self.replied_at) + OLD_PRIMARY_GRACE;
        if now < deadline { NextAction::WakeAt(deadline) } else { self.lose_primary(client, upstream) }
    }

    /// Resets the connection to the primary. The client is reset too, unless replies are on their way to it.
    pub(crate) fn lose_primary(&mut self, client: &Endpoint, upstream: &mut Option<Endpoint>) -> NextAction {
        if self.to_client.is_empty() && !has_undelivered_output(&client.socket) {
            return abort(client, upstream);
        }
        if let Some(upstream) = upstream.take() {
            reset_on_close(&upstream.socket);
        }
        NextAction::Continue
    }
}

/// Resets both connections, so that a client waiting for a reply sees the failure.
fn abort(client: &Endpoint, upstream: &Option<Endpoint>) -> NextAction {
    std::iter::once(client).chain(upstream).for_each(|end| reset_on_close(&end.socket));
    NextAction::Close
}
