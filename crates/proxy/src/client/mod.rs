//! A client connection: parses its requests into operations, and sends its responses.

mod attempts;
mod batch;
mod buffers;
mod closing;
mod completion;
mod dedicated;
mod fan_out;
mod flow;
mod handoff;
mod observe;
mod operation;
mod schedule;
mod segment;
mod session_state;
mod state;
mod streaming;
mod tracking;
mod write_link;

pub(crate) use batch::Batch;
pub(crate) use buffers::{BufferUsage, UNLIMITED_OUTPUT_BYTES};
pub(crate) use completion::{Completion, write_memcached};
pub(crate) use dedicated::Dedicated;
pub(crate) use operation::{Blocking, Scope, State};
pub(crate) use operation::{Encoding, Kind, Operation, Role};
pub(crate) use schedule::NOT_EXECUTED;
pub(crate) use session_state::{
    Command, QueuedCommands, ReplyMode, SessionState, changes_session, subscription_change,
};
pub(crate) use state::ClientState;
pub(crate) use tracking::{InvalidatedKeys, Redirects, Tracking, TrackingOptions};

use std::os::fd::AsFd;
use std::rc::Rc;
use std::sync::atomic::Ordering;

use pycluster_protocol::proxy_link::READY_COMMAND;
use pycluster_resp::memcached_binary::{self, REQUEST_MAGIC};
use pycluster_resp::{Parser, Progress, Protocol, Reply, RequestLimits, advance_memcached};
use pycluster_system::log_lines;
use pycluster_tls::{TLS_REQUIRED_ERROR, Transport, UserNameField};
use rustix::io::Errno;

use super::backend::{Backend, Pool, Profile};
use super::connection::Connection;
use super::ledger::Account;
use super::routes::Route;
use super::shared::Purpose;
use super::table::Key;
use super::{memcached, redis};
use schedule::Schedule;

/// Backpressure: the socket is not read while this much input waits for the nodes.
const INPUT_PAUSE_BYTES: usize = 256 << 10;
/// How long a node's answer to whether a profile must log in applies to further clients.
const ACCESS_CACHE_US: u64 = 100_000;
/// A node accepts ten arguments before a login, and the token of a write takes four of them.
const SMALL_REQUEST_ARGS_MAX: usize = 6;

/// Whether a client may send commands other than a login. The nodes still check each command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Unknown,
    Granted,
    Denied,
}

/// The outcome of passing a request to a protocol's front end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Handled {
    Consumed,
    /// The request is parsed again once the batch has been answered.
    Postponed,
}

/// A client of the proxy. State that must survive a restart also belongs in `handoff.rs`.
pub(crate) struct Client {
    pub key: Key,
    pub id: u64,
    pub connection: Connection,
    /// The offset of the next request in the connection's input.
    input_start: usize,
    /// The input ends within a request, so parsing resumes only after a read.
    needs_input: bool,
    parser: Parser,
    pub output: Reply,
    pub(crate) pool: Rc<Pool>,
    pub access: Access,
    pub batch: Batch,
    pub schedule: Schedule,
    pub state: Option<Box<ClientState>>,
    /// Exists for every client of a Redis port.
    pub dedicated: Option<Box<Dedicated>>,
    /// The client opens its missing dedicated or tracking links without waiting for a request.
    pub(crate) may_connect: bool,
    /// The routing epoch of the first write since the last WAIT.
    pub(crate) first_write_epoch: Option<u64>,
    pub is_before_first_request: bool,
    /// A node has recognised the first memcached request as a login.
    pub(crate) is_logging_in: bool,
    /// No further request is parsed, and the connection closes after the last response.
    pub(crate) is_closing: bool,
    /// The proxy has a successor, which has not refused the client.
    pub(crate) may_leave: bool,
    /// The client has closed its sending side. Its received requests are still executed.
    is_input_closed: bool,
    /// The socket is registered in `Shared::consumers`.
    is_consumer: bool,
    /// The socket has failed, so responses are discarded.
    is_output_closed: bool,
    /// When the proxy sent EOF after the last response.
    half_closed_us: Option<u64>,
    /// The connection closes at once.
    pub is_aborted: bool,
    pub(crate) created_us: u64,
    pub(crate) active_us: u64,
    pub(crate) is_queued: bool,
    /// The worker is waiting for the end of the schedule's pause.
    pub(crate) has_timer: bool,
    /// The space that is left in the output's latest chunk of messages.
    chunk_free_bytes: usize,
    over_soft_limit_since_us: Option<u64>,
    /// Exists while the client's buffers are large enough to evict it. It is the last field, so that it outlives them.
    pub(crate) account: Option<Account>,
}

impl Client {
    pub(crate) fn new(backend: &mut Backend, key: Key, id: u64, connection: Connection) -> Self {
        let needs_credentials = backend.settings.config.needs_credentials(&connection.socket);
        Self {
            key,
            id,
            connection,
            input_start: 0,
            needs_input: true,
            parser: Parser::default(),
            output: Reply::new(if backend.options.is_memcached {
                Protocol::Memcached
            } else {
                Protocol::Resp2
            }),
            pool: backend.pool(Profile {
                database: backend.options.database,
                needs_credentials,
                ..Profile::default()
            }),
            access: Access::Unknown,
            batch: Batch::default(),
            schedule: Schedule::default(),
            state: None,
            dedicated: (backend.options.purpose == Purpose::Redis)
                .then(|| Box::new(Dedicated::new(SessionState::default()))),
            may_connect: true,
            first_write_epoch: None,
            is_before_first_request: true,
            is_logging_in: false,
            is_closing: false,
            may_leave: false,
            is_input_closed: false,
            is_consumer: false,
            is_output_closed: false,
            half_closed_us: None,
            is_aborted: false,
            created_us: backend.now_us(),
            active_us: backend.now_us(),
            is_queued: false,
            has_timer: false,
            chunk_free_bytes: 0,
            over_soft_limit_since_us: None,
            account: None,
        }
    }

    /// Reads from the socket once.
    #[inline]
    pub(crate) fn receive(&mut self, backend: &mut Backend, spare: &mut Vec<u8>) {
        if self.is_input_closed {
            return;
        }
        backend.has_disconnected_consumer.take();
        let was_handshaking = self.connection.transport.is_handshake_pending();
        let received = match self.parser.pending_large_bulk() {
            // The parser has consumed all earlier input, and a read cannot go beyond the argument.
            Some((large, missing))
                if self.needs_input
                    && !self.is_closing
                    && !self.output.protocol.is_memcached()
                    && self.connection.transport.is_plaintext()
                    && (1..=missing).contains(&(large.capacity() - large.len())) =>
            {
                self.connection.receive_plaintext_into(large)
            }
            _ => self.connection.receive(spare),
        };
        match received {
            Ok(1..) => (self.needs_input, self.active_us) = (false, backend.now_us()),
            Err(Errno::AGAIN | Errno::INTR) => {}
            Err(error) if Transport::is_plaintext_error(error) => self.reject(TLS_REQUIRED_ERROR.as_bytes()),
            Ok(0) | Err(_) => self.is_input_closed = true,
        }
        if was_handshaking && !self.connection.transport.is_handshake_pending() {
            self.use_certificate(backend);
        }
        if self.access == Access::Denied {
            self.access = Access::Unknown;
        }
        if self.is_closing {
            self.connection.input.truncate(self.input_start);
        }
        if self.request_bytes() as u64 > backend.settings.config.client_query_buffer_limit {
            backend
                .shared
                .query_limit_disconnections
                .fetch_add(u64::from(!self.is_aborted), Ordering::Relaxed);
            self.abort("its buffered requests exceed client-query-buffer-limit");
        }
    }

    /// Makes all progress that needs no further event: writes responses, parses requests and sends operations.
    #[inline]
    pub(crate) fn advance(&mut self, backend: &mut Backend) {
        while !self.is_aborted {
            if !self.batch.is_empty() {
                self.write_responses(backend);
            }
            if self.dedicated.is_some() {
                self.connect_dedicated_link(backend);
            } else if self.state.is_some() {
                self.release_invalidations(backend);
                self.maintain_tracking(backend);
                redis::restore_subscriptions(self, backend);
            }
            self.parse_requests(backend);
            self.send_operations(backend);
            let is_waiting = self.schedule.in_flight > 0
                || self.schedule.paused_until_us > backend.now_us()
                || self.schedule.awaits_round
                || self.is_output_blocked();
            if is_waiting || self.batch.is_empty() {
                break;
            }
        }
    }

    /// Sends the output, and selects the socket's events. Returns true if sending has lifted backpressure.
    #[inline]
    pub(crate) fn flush(&mut self, backend: &Backend) -> bool {
        let was_blocked = self.is_output_blocked();
        if !self.is_output_closed {
            match self.connection.send(&mut self.output.queue) {
                Ok(0) => {}
                Ok(_) => self.active_us = backend.now_us(),
                Err(_) => self.is_output_closed = true,
            }
        }
        if self.is_output_closed {
            self.output.queue.clear();
        }
        // A client may send its entire pipeline before it reads, so blocked output must not stop the reading.
        // A blocked client is read too, or its EOF would go unnoticed.
        let is_backlogged = !self.needs_input
            && !self.is_closing
            && self.connection.input.len() - self.input_start > INPUT_PAUSE_BYTES;
        let reads =
            !self.is_input_closed && (!is_backlogged || self.is_output_blocked() || self.is_blocked());
        let has_output = !self.output.queue.is_empty();
        self.is_aborted |= self.connection.set_interest(backend.poll.as_fd(), reads, has_output).is_err();
        was_blocked && !self.is_output_blocked()
    }

    /// Returns the size of the requests that have been received but not turned into operations.
    #[inline]
    fn request_bytes(&self) -> usize {
        self.connection.input.len() - self.input_start
            + self.parser.received_bytes()
            + self.transaction_bytes()
    }

    /// Returns the size of the queued commands.
    #[inline]
    fn transaction_bytes(&self) -> usize {
        match &self.dedicated {
            Some(dedicated) => {
                dedicated.state.transaction.as_ref().map_or(0, |transaction| transaction.bytes)
            }
            None => self.state.as_ref().map_or(0, |state| state.transaction_bytes()),
        }
    }

    /// Returns whether the client is waiting for a blocking command.
    pub(crate) fn is_blocked(&self) -> bool {
        self.batch.operations.get(self.batch.head).is_some_and(|operation| operation.blocking().is_some())
    }

    /// Returns whether all received requests have been answered.
    pub(crate) fn is_idle(&self) -> bool {
        self.batch.is_empty() && self.connection.input.is_empty()
    }

    /// Frees the buffers of an idle client.
    pub(crate) fn shrink(&mut self) {
        if self.is_idle() {
            (self.batch, self.parser) = Default::default();
            self.output.queue.take_buffer();
        }
    }

    /// Responds without a node, after the responses to all earlier requests.
    #[inline]
    pub(crate) fn respond(&mut self, write: impl FnOnce(&mut Reply)) {
        if self.batch.is_empty() {
            return write(&mut self.output);
        }
        let mut reply = Reply::for_request(self.output.protocol, self.output.request);
        write(&mut reply);
        self.batch.operations.push(Operation::new(Route::Any, Kind::Idempotent));
        self.batch.complete(self.batch.operations.len() - 1, &reply.take_all());
    }

    /// Writes an error while no earlier response is outstanding, and closes the connection after it.
    pub(crate) fn reject(&mut self, error: &[u8]) {
        self.output.error_bytes(error);
        self.is_closing = true;
    }

    /// Closes the connection at once, and logs the reason.
    #[cold]
    pub(crate) fn abort(&mut self, reason: &str) {
        if !std::mem::replace(&mut self.is_aborted, true) {
            log_lines::add(&format!("closing client {}: {reason}", self.peer_address()));
        }
    }

    #[inline]
    fn parse_requests(&mut self, backend: &mut Backend) {
        if self.needs_input {
            return;
        }
        if let Some(link) = self.dedicated.as_ref().filter(|it| it.is_tunnel).map(|dedicated| dedicated.link)
        {
            return self.forward_to_tunnel(backend, link);
        }
        // The front ends need the client while the arguments refer to its input and parser.
        let (mut input, mut parser) =
            (std::mem::take(&mut self.connection.input), std::mem::take(&mut self.parser));
        while !self.is_closing
            && (self.batch.accepts_requests() || self.can_pipeline_subscription(&input[self.input_start..]))
            && !self.is_output_blocked()
        {
            if self.is_leaving() && parser.can_reassemble() {
                break;
            }
            let bytes = &input[self.input_start..];
            if bytes.is_empty() {
                self.needs_input = true;
                break;
            }
            if self.is_before_first_request
                && self.output.protocol == Protocol::Memcached
                && bytes[0] == REQUEST_MAGIC
            {
                self.output.protocol = Protocol::MemcachedBinary;
            }
            if self.access == Access::Unknown {
                self.probe_access(backend, bytes);
                continue;
            }
            let (config, protocol) = (&backend.settings.config, self.output.protocol);
            let limits = RequestLimits {
                bulk_bytes_max: if protocol.is_memcached() {
                    config.item_size_max
                } else {
                    config.string_bytes_max(false)
                },
                unauthenticated: self.access == Access::Denied,
                ..RequestLimits::default()
            };
            let progress = match protocol {
                Protocol::Resp2 | Protocol::Resp3 => parser.advance(bytes, &limits),
                Protocol::Memcached => advance_memcached(&mut parser, bytes, &limits),
                Protocol::MemcachedBinary => {
                    Ok(memcached_binary::advance_parser(&mut parser, bytes, &limits))
                }
            };
            match progress {
                Ok(Progress::Complete { consumed }) => {
                    let args = parser.args(bytes);
                    let handled = if protocol.is_memcached() {
                        memcached::handle(self, backend, args, parser.is_truncated())
                    } else {
                        redis::handle(self, backend, args)
                    };
                    if handled == Handled::Consumed {
                        self.input_start += consumed;
                        backend.counters.requests += 1;
                    }
                    self.is_before_first_request = false;
                    parser.reset();
                }
                Ok(Progress::Incomplete { keep }) => {
                    input.truncate(self.input_start + keep);
                    self.needs_input = true;
                    break;
                }
                Err(error) => {
                    let prefix = if protocol.is_memcached() { &b""[..] } else { b"ERR " };
                    self.respond(|reply| reply.error_bytes(&[prefix, &error.0].concat()));
                    self.is_closing = true;
                }
            }
        }
        if 2 * self.input_start >= input.len() {
            input.drain(..std::mem::take(&mut self.input_start));
        }
        self.needs_input |= input.is_empty();
        (self.connection.input, self.parser) = (input, parser);
    }

    /// Finds out whether the client must log in, from a recent answer or by querying a node. `bytes` is the input.
    #[cold]
    fn probe_access(&mut self, backend: &mut Backend, bytes: &[u8]) {
        let is_dedicated = self.dedicated.is_some();
        // At a Redis port, an outdated answer must not show. The node rejects a small first request with NOAUTH,
        // exactly as the proxy would have done.
        let is_usable = |(is_allowed, at_us): &(bool, u64)| {
            backend.now_us() < at_us + ACCESS_CACHE_US
                && (!is_dedicated || (*is_allowed && self.is_before_first_request && is_small_request(bytes)))
        };
        match self.pool.access.get().filter(is_usable) {
            Some((is_allowed, _)) => self.set_access(is_allowed),
            None => {
                let first = self.batch.operations.len();
                // ONCE needs authentication, but no permission.
                let command: &[u8] = if is_dedicated { READY_COMMAND } else { b"ONCE" };
                self.batch.push_command(Operation::new(Route::Any, Kind::Read), &[command]);
                self.batch.barrier_from(first, Completion::AccessProbe);
                // A login is forwarded whatever the result, so it shares the round trip. It closes the batch again.
                if is_dedicated && self.is_before_first_request && starts_with_login(bytes) {
                    (self.access, self.batch.is_closed) = (Access::Denied, false);
                }
            }
        }
    }

    /// Adopts the user names in the client's certificate, after the TLS handshake. If certificates name no users, any
    /// verified certificate satisfies protected mode.
    #[cold]
    fn use_certificate(&mut self, backend: &mut Backend) {
        let field = backend.settings.config.tls.auth_clients_user;
        if let Transport::Tls(stream) = &self.connection.transport
            && stream.has_peer_certificate()
        {
            // A name that contains a space cannot be a user's.
            let names = stream
                .peer_user_names(field)
                .into_iter()
                .filter(|name| !name.is_empty() && !name.contains(' '));
            let certificate_users = names.collect::<Vec<_>>().join(" ");
            let needs_credentials = self.pool.profile.needs_credentials && field != UserNameField::Off;
            let profile = Profile { certificate_users, needs_credentials, ..self.pool.profile.clone() };
            self.set_profile(backend, profile);
        }
    }
}

/// Returns whether `bytes` begins with a complete AUTH or HELLO within the limits for an unauthenticated client.
fn starts_with_login(bytes: &[u8]) -> bool {
    let limits = RequestLimits { unauthenticated: true, ..RequestLimits::default() };
    let mut parser = Parser::default();
    let is_login = |name: &[u8]| name.eq_ignore_ascii_case(b"AUTH") || name.eq_ignore_ascii_case(b"HELLO");
    matches!(parser.advance(bytes, &limits), Ok(Progress::Complete { .. }))
        && parser.args(bytes).iter_from(0).next().is_some_and(is_login)
}

/// Returns whether `bytes` is exactly one request, which a client may send before it has logged in.
fn is_small_request(bytes: &[u8]) -> bool {
    let limits = RequestLimits { unauthenticated: true, ..RequestLimits::default() };
    let mut parser = Parser::default();
    matches!(parser.advance(bytes, &limits), Ok(Progress::Complete { consumed }) if consumed == bytes.len())
        && parser.args(bytes).len() <= SMALL_REQUEST_ARGS_MAX
}
