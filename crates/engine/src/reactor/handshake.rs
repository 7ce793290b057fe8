//! Handles new connections that may start with a TLS handshake.
//!
//! A handshake costs as much as a thousand commands, so when many clients connect at once, handshakes are
//! interleaved with other requests.

use std::collections::VecDeque;
use std::sync::Arc;

use pycluster_server::Core;
use pycluster_server::clients::{Client, ClientKey, SessionFlags};
use pycluster_system::clock::{ticks, ticks_to_us};
use pycluster_system::log_lines;
use pycluster_tls::{PlaintextPolicy, Transport};

use super::Reactor;
use super::connection::ConnectionClosed;
use super::poll::Event;

/// The time budget for handshakes per batch. The last handshake may exceed it.
const HANDSHAKE_BUDGET_US: f64 = 300.0;
/// The time within which a client must complete its handshake.
const HANDSHAKE_TIMEOUT_US: u64 = 10_000_000;

/// The connections that are still in their handshake, and the handshake time spent in this batch.
#[derive(Debug, Default)]
pub(super) struct PendingHandshakes {
    /// The clients in order of arrival, each with its arrival time on the monotonic clock.
    started: VecDeque<(ClientKey, u64)>,
    batch: u64,
    spent_ticks: u64,
}

impl Reactor {
    /// Starts protocol detection for a newly accepted client. Its first byte distinguishes TLS from
    /// plaintext.
    pub(super) fn begin_protocol_detection(&mut self, core: &mut Core, key: ClientKey, transport: Transport) {
        if let Some(client) = core.server.clients.get_mut(key) {
            client.transport = transport;
            self.handshakes.started.push_back((key, core.server.now.monotonic_us));
        }
    }

    /// Restarts protocol detection after a relay's handshake, for the relayed client. Plaintext from that
    /// client has crossed the network, so the policy for remote hosts applies.
    #[cold]
    pub(super) fn detect_relayed_protocol(&mut self, core: &Core, client: &mut Client) {
        if !client.session.flags.contains(SessionFlags::RELAY_HANDSHAKE_DONE) || !client.has_sent_all() {
            return;
        }
        client.session.flags.remove(SessionFlags::RELAY_HANDSHAKE_DONE);
        if let Some(acceptor) = &core.server.tls.acceptor {
            let plaintext = if core.server.config.tls.requires_tls() {
                PlaintextPolicy::Rejected
            } else {
                PlaintextPolicy::Allowed
            };
            client.transport = Transport::Unknown { acceptor: Arc::clone(acceptor), plaintext };
            self.handshakes.started.push_back((client.key, core.server.now.monotonic_us));
        }
    }

    /// Reads from a client in its handshake if this batch's budget allows. Otherwise epoll reports the socket
    /// again.
    #[cold]
    pub(super) fn read_handshake(
        &mut self,
        core: &mut Core,
        client: &mut Client,
    ) -> Result<(), ConnectionClosed> {
        let batch = core.server.monitoring.stats.batches;
        if self.handshakes.batch != batch {
            (self.handshakes.batch, self.handshakes.spent_ticks) = (batch, 0);
        }
        if ticks_to_us(self.handshakes.spent_ticks) >= HANDSHAKE_BUDGET_US {
            return Ok(());
        }
        let start = ticks();
        let mut result = self.read(core, client);
        if result.is_ok() && !client.transport.is_handshake_pending() && !client.transport.is_plaintext() {
            core.server.authenticate_by_certificate(client);
            if client.transport.has_unread() {
                result = self.read(core, client);
            }
        }
        self.handshakes.spent_ticks += ticks().wrapping_sub(start);
        result
    }

    /// Serves the clients whose decrypted input did not fit into the last read.
    #[inline]
    pub(super) fn serve_buffered_tls_input(&mut self, core: &mut Core) {
        if !self.unread.is_empty() {
            for key in std::mem::take(&mut self.unread) {
                self.handle_client_event(core, key, Event::synthetic_readable(key));
            }
        }
    }

    /// Closes clients whose handshake has timed out.
    pub(super) fn close_stalled_handshakes(&mut self, core: &mut Core) {
        let now_us = core.server.now.monotonic_us;
        while let Some((key, started_us)) = self.handshakes.started.front().copied()
            && now_us.saturating_sub(started_us) >= HANDSHAKE_TIMEOUT_US
        {
            self.handshakes.started.pop_front();
            let Some(client) = core.server.clients.get(key) else { continue };
            if client.transport.requires_handshake() {
                core.server.clients.kill(key);
            } else if client.transport.is_handshake_pending() {
                // This client may use plaintext and so may stay silent. Requeue it so that a later handshake
                // still times out.
                self.handshakes.started.push_back((key, now_us));
            }
        }
    }
}

/// Logs the reason for a failed TLS handshake.
#[cold]
pub(super) fn log_tls_error(client: &Client) {
    if let Transport::Tls(stream) = &client.transport
        && let Some(problem) = stream.error()
    {
        log_lines::add(&format!(
            "Error accepting a client connection: {problem} (addr={})",
            client.session.address
        ));
    }
}
