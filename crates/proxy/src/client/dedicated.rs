//! The dedicated link of a client of a Redis port. The node treats the link as the client's connection, so the proxy
//! only forwards requests and replies, and restores the link when it is lost.

use std::os::fd::AsFd;

use pycluster_protocol::proxy_link::{CLIENT_COMMAND, READY_COMMAND, SHARED_BYTES_MAX, SHARING_LEASE_US};
use pycluster_resp::Push;
use pycluster_resp::frames::split_header;
use pycluster_system::sockets::{format_address, unknown_address};
use rustix::io::Errno;

use super::operation::{Encoding, Operation, State};
use super::schedule::Schedule;
use super::session_state::{SessionState, name_of};
use super::{Access, Client};
use crate::backend::{Backend, Lane, SharedLink, parse_digest};
use crate::redis::Forecast;
use crate::routes::{Destination, Route};
use crate::table::Key;

/// A client is busy after this many consecutive requests that a shared link can carry.
const BUSY_REQUESTS: u32 = 64;
/// A longer interval between two requests restarts that count.
const BUSY_INTERVAL_US_MAX: u64 = 50_000;

/// The part of a client that exists only at a Redis port.
#[derive(Default)]
pub(crate) struct Dedicated {
    /// The state after the commands whose replies have been passed on.
    pub state: SessionState,
    /// The expected state after the commands that have been parsed.
    pub forecast: Forecast,
    /// The link, which may have been closed. It is also in `ClientState::links`.
    pub link: Key,
    /// The incarnation to which the link leads.
    pub node_id: u64,
    /// The node has accepted the link's entire state.
    pub is_ready: bool,
    /// SYNC or PSYNC has turned the link into a replication stream, whose bytes are forwarded without parsing.
    pub is_tunnel: bool,
    /// Backpressure: the link is not read, so the node applies its output limits to the client.
    is_paused: bool,
    shareable_requests: u32,
    latest_request_us: u64,
    /// Until this time, the client's shareable operations use a shared link.
    shared_until_us: u64,
}

impl Dedicated {
    pub(crate) fn new(state: SessionState) -> Self {
        Self { state, ..Self::default() }
    }

    /// Counts a request towards the client being busy.
    #[inline]
    pub(crate) fn count_request(&mut self, is_shareable: bool, now_us: u64) {
        let previous_us = std::mem::replace(&mut self.latest_request_us, now_us);
        if is_shareable && now_us <= previous_us + BUSY_INTERVAL_US_MAX {
            self.shareable_requests = self.shareable_requests.saturating_add(1);
        } else {
            (self.shareable_requests, self.shared_until_us) = (0, 0);
        }
    }
}

impl Client {
    /// Returns the lane for the next attempt of an operation, if the client has a dedicated link. The operation
    /// waits for those in flight on another lane. A client that never pauses would otherwise stay on its dedicated link.
    #[inline]
    pub(super) fn lane_at_redis_port(&self, operation: &Operation, now_us: u64) -> Option<Lane> {
        let (dedicated, schedule) = (self.dedicated.as_deref()?, &self.schedule);
        let may_share = operation.lane == Lane::Shared
            && operation.deadline_us.is_none()
            && now_us < dedicated.shared_until_us
            && now_us >= schedule.isolated_until_us.max(self.pool.unshared_until_us.get());
        Some(if may_share { Lane::Shared } else { Lane::Dedicated })
    }

    /// Opens the link even without a request, so that the node lists the client and sends it messages.
    #[inline]
    pub(super) fn connect_dedicated_link(&mut self, backend: &mut Backend) {
        if !self.may_connect || self.is_closing || self.connection.transport.is_handshake_pending() {
            return;
        }
        self.may_connect = false;
        if let Destination::Node(node) = backend.resolve(Route::Home)
            && self.dedicated_link(backend, node).is_err()
        {
            backend.unlinked.push(self.key);
        }
    }

    /// Returns the dedicated link. If there is none, opens one to `node` and restores the client's state on it.
    #[inline]
    pub(super) fn dedicated_link(&mut self, backend: &mut Backend, node: usize) -> Result<Key, Errno> {
        match self.dedicated.as_ref().filter(|dedicated| backend.links.get(dedicated.link).is_some()) {
            Some(dedicated) => Ok(dedicated.link),
            None => self.open_dedicated_link(backend, node),
        }
    }

    #[cold]
    fn open_dedicated_link(&mut self, backend: &mut Backend, node: usize) -> Result<Key, Errno> {
        let key = backend.open_link(&self.pool, node, Lane::Dedicated, SharedLink::default(), Some(self))?;
        self.state_mut().links = vec![key];
        let (address, now_us) = (self.peer_address(), backend.now_us());
        let local_address = rustix::net::getsockname(&self.connection.socket)
            .map_or_else(|_| unknown_address(), format_address);
        let (Some(dedicated), Some(link)) = (self.dedicated.as_deref_mut(), backend.links.get_mut(key))
        else {
            return Ok(key);
        };
        (dedicated.link, dedicated.node_id) = (key, link.node_id);
        (dedicated.is_ready, dedicated.is_paused) = (false, false);
        let state = &mut dedicated.state;
        state.profile.clone_from(&self.pool.profile);
        let [id, age_us, has_lost_watches] =
            [state.id, now_us - self.created_us, u64::from(state.is_watching)]
                .map(|number| number.to_string());
        link.write_setup(&[
            CLIENT_COMMAND,
            id.as_bytes(),
            address.as_bytes(),
            local_address.as_bytes(),
            age_us.as_bytes(),
            &state.name,
            &state.library_name,
            &state.library_version,
            has_lost_watches.as_bytes(),
        ]);
        state.write_commands(|command| link.write_setup(command));
        link.write_setup(&[READY_COMMAND]);
        for command in state.transaction.iter().flat_map(|transaction| &transaction.commands) {
            if name_of(backend.options.commands.registry, command).starts_with("evalsha")
                && let Some(digest) = parse_digest(&command[1])
            {
                link.load_script(&backend.shared, &digest, now_us);
            }
        }
        Ok(key)
    }

    /// Handles the reply to an operation on the dedicated link.
    #[inline]
    pub(crate) fn receive_dedicated_reply(&mut self, backend: &mut Backend, index: usize, frame: &[u8]) {
        let reply = match frame[0] {
            b'!' => {
                split_header(frame).map_or(frame, |(.., header_bytes)| &frame[header_bytes..frame.len() - 2])
            }
            _ => frame,
        };
        if reply.is_empty() {
            self.schedule.in_flight -= 1;
            return self.batch.complete(index, reply);
        }
        if reply.starts_with(b"-NOAUTH") {
            self.access = Access::Unknown;
        }
        let retries = backend.counters.retries;
        self.receive_reply(backend, index, reply);
        let Some(dedicated) = self.dedicated.as_deref_mut() else { return };
        // The reply proves that the client is still connected and authenticated.
        if dedicated.shareable_requests >= BUSY_REQUESTS && !matches!(reply[0], b'-' | b'?') {
            dedicated.shared_until_us = backend.now_us() + SHARING_LEASE_US;
        }
        // A retry needs the state that the link had before the operation, and must precede the later operations.
        let has_moved_on = self.schedule.in_flight > 0
            || matches!(self.batch.operations[index].encoding, Encoding::Observed(_) if !dedicated.forecast.is_plain());
        if backend.counters.retries != retries && has_moved_on {
            self.replace_dedicated_link(backend);
        }
    }

    /// Passes on output that answers no request, after the replies that preceded it.
    pub(crate) fn receive_dedicated_push(&mut self, backend: &mut Backend, frame: &[u8]) {
        if !self.batch.is_empty() {
            self.write_responses(backend);
        }
        self.output.raw(frame);
    }

    /// Makes the null reply of a blocked operation final, although the proxy has shortened its timeout.
    pub(crate) fn receive_unblock_notice(&mut self, index: usize) {
        if let Some(blocking) =
            self.batch.operations[index].details.as_mut().and_then(|details| details.blocking.as_mut())
        {
            blocking.is_shortened = false;
        }
    }

    /// Closes the link, so that the unanswered operations are repeated on a new one.
    #[cold]
    pub(super) fn replace_dedicated_link(&mut self, backend: &mut Backend) {
        let Some(link) = self.dedicated.as_ref().and_then(|dedicated| backend.links.remove(dedicated.link))
        else {
            return;
        };
        let key = self.key;
        for pending in link.pending.iter().filter(|pending| pending.client == key) {
            self.lose_link(
                backend,
                pending.operation as usize,
                "an earlier command is being retried",
                Some(link.node_id),
                false,
            );
        }
        self.lose_dedicated_link(backend);
    }

    /// Prepares the restoration after the link has been closed.
    #[cold]
    pub(crate) fn lose_dedicated_link(&mut self, backend: &mut Backend) {
        let Some(dedicated) = self.dedicated.as_deref_mut() else { return };
        (dedicated.shareable_requests, dedicated.shared_until_us) = (0, 0);
        self.is_closing |= dedicated.is_tunnel;
        if dedicated.state.has_subscriptions() {
            backend.add_subscriber(self.key);
        }
        if !std::mem::take(&mut dedicated.is_ready) {
            return backend.unlinked.push(self.key);
        }
        self.may_connect = true;
        // The node invalidates all keys again after the restoration, which may take long.
        if dedicated.state.receives_invalidations() {
            self.write_responses(backend);
            // One of these responses may have ended the tracking, or switched to RESP2.
            if self.dedicated.as_ref().is_some_and(|dedicated| dedicated.state.receives_invalidations()) {
                Push::invalidation(None, self.output.protocol).write(&mut self.output);
            }
        }
    }

    /// Closes the connection after the available replies, because the node will not serve the client any more.
    /// `error` is the last output, unless it is empty.
    #[cold]
    pub(crate) fn disconnect(&mut self, backend: &mut Backend, error: &[u8]) {
        self.write_responses(backend);
        self.is_closing = true;
        if self.schedule.in_flight == 0 {
            // The client would take the error as proof that its next command has not run.
            let unanswered = &self.batch.operations[self.batch.head..];
            let may_have_run = unanswered.iter().any(|it| it.may_have_run || it.state == State::Done);
            if !error.is_empty() && !may_have_run {
                self.reject(error);
            }
            self.batch.reset();
            self.schedule = Schedule::default();
        }
    }

    /// Turns the connection into a tunnel, because the node has accepted SYNC or PSYNC.
    #[cold]
    pub(crate) fn begin_tunnel(&mut self, backend: &mut Backend, index: usize) {
        self.schedule.in_flight -= 1;
        self.batch.complete(index, b"");
        self.write_responses(backend);
        self.dedicated.iter_mut().for_each(|dedicated| dedicated.is_tunnel = true);
    }

    /// Forwards a replica's input, unless its node is not reading.
    #[cold]
    pub(super) fn forward_to_tunnel(&mut self, backend: &mut Backend, link: Key) {
        if let Some(link) =
            backend.link_for_writing(link).filter(|link| link.output.queue.len() < SHARED_BYTES_MAX)
        {
            link.output.raw(&self.connection.input[std::mem::take(&mut self.input_start)..]);
            self.connection.input.clear();
            self.needs_input = true;
        }
    }

    /// Stops reading the link while the client does not read its output.
    #[inline]
    pub(crate) fn throttle_dedicated_link(&mut self, backend: &mut Backend) {
        let is_blocked = self.is_output_blocked();
        if let Some(dedicated) =
            self.dedicated.as_deref_mut().filter(|dedicated| dedicated.is_paused != is_blocked)
            && let Some(link) = backend.links.get_mut(dedicated.link)
            && link.retirement.is_none()
        {
            (dedicated.is_paused, link.is_paused) = (is_blocked, is_blocked);
            let has_output = !link.output.queue.is_empty();
            self.is_aborted |=
                link.connection.set_interest(backend.poll.as_fd(), !is_blocked, has_output).is_err();
        }
    }

    /// Returns whether the node has yet to confirm subscriptions, which need no round themselves.
    pub(crate) fn awaits_dedicated_subscriptions(&self) -> bool {
        let is_unconfirmed = |operation: &Operation| {
            operation.encoding == Encoding::Observed(super::Role::Subscription)
                && operation.state != State::Done
        };
        let operations = self.batch.operations[self.batch.head..].iter();
        self.dedicated
            .as_ref()
            .is_some_and(|dedicated| !dedicated.is_ready && dedicated.state.has_subscriptions())
            || operations.take_while(|operation| !operation.needs_round).any(is_unconfirmed)
    }
}
