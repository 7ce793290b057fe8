//! A relayed connection: the client's socket and its upstream socket to the primary.

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, connect, recv, send, socket_with, sockopt,
};

use crate::flow::{Endpoint, Flow, FlowError};
use crate::handshake::{self, HandshakeResponse};
use crate::routes::Primary;

/// How long a client waits for a primary before it gets a LOADING error.
const PRIMARY_WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Initial delay before retrying a primary that has not accepted the client. The delay doubles with each
/// attempt.
const RETRY_DELAY: Duration = Duration::from_millis(20);
const BACKOFF_STEPS_MAX: u32 = 5;
/// Grace period in which replies from a former primary can still arrive.
const OLD_PRIMARY_GRACE: Duration = Duration::from_millis(500);
/// How long a client may keep a connection that the primary has closed. Matches the kernel's timeout for
/// half-closed connections.
const HALF_CLOSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Idle time after which a connection is considered quiescent. An active client sends its next command
/// sooner.
const IDLE_THRESHOLD: Duration = Duration::from_millis(20);
/// Matches the default of `tcp-keepalive`.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(300);
const HANDSHAKE_BYTES_MAX: usize = 512;
const TLS_HANDSHAKE_BYTE: u8 = 0x16;
const NO_PRIMARY_ERROR: &[u8] = b"-LOADING Valkey is loading the dataset in memory\r\n";

/// State of the connection to the primary.
#[derive(Debug)]
enum UpstreamState {
    /// Not connected.
    Disconnected,
    Connecting,
    /// Waiting for the handshake response. Holds the bytes received so far.
    Handshaking(Vec<u8>),
    Open,
}

/// The action that the event loop takes next for a pair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextAction {
    /// Wait for a socket event.
    Wait,
    /// Serve the pair again after the other pairs.
    Continue,
    /// Serve the pair again at this time.
    WakeAt(Instant),
    /// Close the pair.
    Close,
}

#[derive(Debug)]
pub struct ConnectionPair {
    /// The plain port to which the client connected.
    pub port: u16,
    /// True if the client uses the memcached protocol.
    pub is_memcached: bool,
    pub client: Endpoint,
    pub upstream: Option<Endpoint>,
    /// The primary that the upstream connection targets.
    primary: Option<Primary>,
    address: Option<SocketAddr>,
    state: UpstreamState,
    /// Number of connection attempts to the current primary.
    attempts: u32,
    /// True if the pair is in the relay's busy list.
    pub is_busy: bool,
    accepted_at: Instant,
    /// Deadline for closing a connection to a former primary, or a connection that the primary has closed.
    close_at: Option<Instant>,
    to_primary: Flow,
    to_client: Flow,
    /// When data was last copied. `is_answered` is true if that data included a reply.
    copied_at: Instant,
    is_answered: bool,
}

impl ConnectionPair {
    pub fn new(socket: OwnedFd, address: Option<SocketAddr>, port: u16, now: Instant) -> Self {
        set_tcp_options(&socket);
        Self {
            port,
            is_memcached: false,
            client: Endpoint::new(socket),
            upstream: None,
            primary: None,
            address,
            state: UpstreamState::Disconnected,
            attempts: 0,
            is_busy: false,
            accepted_at: now,
            close_at: None,
            to_primary: Flow::default(),
            to_client: Flow::default(),
            copied_at: now,
            is_answered: true,
        }
    }

    /// Directs the pair to the current primary. Returns true if this opened a new socket, which the caller
    /// must register.
    pub fn route_to(&mut self, primary: Option<&Primary>, now: Instant) -> bool {
        if matches!(self.state, UpstreamState::Open) {
            if self.primary.as_ref() != primary {
                self.close_at.get_or_insert(now + OLD_PRIMARY_GRACE);
            } else if !self.to_client.eof_forwarded {
                // The route changed only briefly and this node is still the primary, so cancel the deadline.
                self.close_at = None;
            }
            return false;
        }
        if self.primary.as_ref() != primary {
            self.drop_upstream();
            self.primary = primary.cloned();
            self.attempts = 0;
        }
        let Some(primary) = primary else { return false };
        if self.upstream.is_some() {
            return false;
        }
        self.attempts += 1;
        let Ok(socket) = start_connect(primary.address) else { return false };
        self.upstream = Some(Endpoint::new(socket));
        self.state = UpstreamState::Connecting;
        true
    }

    /// Makes as much progress as possible without blocking.
    pub fn serve(&mut self, buffer: &mut [u8], now: Instant) -> NextAction {
        if self.close_at.is_some_and(|at| at <= now) {
            return self.abort();
        }
        if !matches!(self.state, UpstreamState::Open) {
            let deadline = self.accepted_at + PRIMARY_WAIT_TIMEOUT;
            if now >= deadline {
                return self.reject(NO_PRIMARY_ERROR);
            }
            if let Some(error) = self.advance_handshake() {
                return self.reject(&error);
            }
            if !matches!(self.state, UpstreamState::Open) {
                let has_failed = self.upstream.is_none() && self.primary.is_some();
                let retry = RETRY_DELAY * 2_u32.pow(self.attempts.clamp(1, BACKOFF_STEPS_MAX) - 1);
                return NextAction::WakeAt(if has_failed { deadline.min(now + retry) } else { deadline });
            }
        }
        self.forward_data(buffer, now)
    }

    /// Returns true if no primary has accepted the client yet.
    pub fn is_awaiting_primary(&self) -> bool {
        !matches!(self.state, UpstreamState::Open)
    }

    /// Returns true if the pair appears to have no request in flight, judging by traffic alone, without
    /// parsing the data.
    pub fn is_idle(&self, now: Instant) -> bool {
        let is_drained = self.to_primary.is_empty() && self.to_client.is_empty() && self.is_answered;
        matches!(self.state, UpstreamState::Open) && is_drained && now >= self.copied_at + IDLE_THRESHOLD
    }

    /// Advances the connect and the handshake without blocking. Returns the primary's error if it rejects the
    /// client.
    fn advance_handshake(&mut self) -> Option<Vec<u8>> {
        let upstream = self.upstream.as_ref()?;
        let mut is_lost = false;
        if matches!(self.state, UpstreamState::Connecting) {
            match sockopt::socket_error(&upstream.socket) {
                Ok(Ok(())) if rustix::net::getpeername(&upstream.socket).is_ok_and(|peer| peer.is_some()) => {
                    let token = self.primary.as_ref().map_or("", |primary| &primary.token);
                    let command = handshake::encode_handshake(
                        self.address,
                        token,
                        self.is_memcached.then_some(self.port),
                    );
                    // A new socket always has buffer space for this short command.
                    is_lost = send(&upstream.socket, &command, SendFlags::NOSIGNAL) != Ok(command.len());
                    self.state = UpstreamState::Handshaking(Vec::new());
                }
                Ok(Ok(())) => return None,
                _ => is_lost = true,
            }
        }
        if let UpstreamState::Handshaking(received) = &mut self.state
            && !is_lost
        {
            let mut buffer = [0; HANDSHAKE_BYTES_MAX];
            match recv(&upstream.socket, &mut buffer, RecvFlags::empty()) {
                Ok((0, _)) => is_lost = true,
                Ok((length, _)) => received.extend_from_slice(&buffer[..length]),
                Err(Errno::AGAIN | Errno::INTR) => {}
                Err(_) => is_lost = true,
            }
            match handshake::parse_response(received) {
                HandshakeResponse::Incomplete => {}
                HandshakeResponse::NotPrimary => is_lost = true,
                HandshakeResponse::Refused => return Some(std::mem::take(received)),
                HandshakeResponse::Accepted => {
                    self.to_client.enqueue(&received[handshake::ACCEPTED_REPLY_BYTES..]);
                    self.state = UpstreamState::Open;
                }
            }
        }
        if is_lost {
            self.drop_upstream();
        }
        None
    }

    fn forward_data(&mut self, buffer: &mut [u8], now: Instant) -> NextAction {
        let Some(upstream) = &mut self.upstream else { return NextAction::Close };
        let before = (self.to_primary.read_bytes, self.to_client.read_bytes);
        let to_primary = self.to_primary.pump(&mut self.client, upstream, buffer);
        if to_primary == Err(FlowError::Source) {
            return self.abort();
        }
        // Even if writing to the primary has failed, forward the replies that it has already sent.
        let Ok(to_client) = self.to_client.pump(upstream, &self.client, buffer) else { return self.abort() };
        if (self.to_primary.read_bytes, self.to_client.read_bytes) != before {
            (self.copied_at, self.is_answered) = (now, self.to_client.read_bytes > before.1);
        }
        if self.to_client.eof_forwarded && (self.to_primary.eof_forwarded || to_primary.is_err()) {
            return NextAction::Close;
        }
        if to_client || to_primary == Ok(true) {
            return NextAction::Continue;
        }
        if self.to_client.eof_forwarded && self.close_at.is_none() {
            self.close_at = Some(now + HALF_CLOSE_TIMEOUT);
        }
        self.close_at.map_or(NextAction::Wait, NextAction::WakeAt)
    }

    fn drop_upstream(&mut self) {
        self.upstream = None;
        self.state = UpstreamState::Disconnected;
    }

    /// Resets both connections, so that a client waiting for a reply sees the failure.
    fn abort(&mut self) -> NextAction {
        for end in std::iter::once(&self.client).chain(&self.upstream) {
            // If this fails, the connection is closed gracefully instead.
            let _ = sockopt::set_socket_linger(&end.socket, Some(Duration::ZERO));
        }
        NextAction::Close
    }

    /// Sends the client an error and closes the pair.
    fn reject(&self, error: &[u8]) -> NextAction {
        let mut first = [0; handshake::BINARY_HEADER_BYTES];
        let length = recv(&self.client.socket, &mut first, RecvFlags::PEEK).map_or(0, |(length, _)| length);
        let received = &first[..length];
        if received.first() != Some(&TLS_HANDSHAKE_BYTE) {
            let error =
                if self.is_memcached { &handshake::to_memcached_error(error, received) } else { error };
            // Ignore the failure if the client has already disconnected.
            let _ = send(&self.client.socket, error, SendFlags::NOSIGNAL);
            // Drain the input, because closing with unread data would reset the connection before the client
            // reads the error.
            let _ = recv(&self.client.socket, &mut [0; 4096], RecvFlags::empty());
        }
        NextAction::Close
    }
}

fn start_connect(address: SocketAddr) -> io::Result<OwnedFd> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = socket_with(family, SocketType::STREAM, flags, None)?;
    set_tcp_options(&socket);
    match connect(&socket, &address) {
        Ok(()) | Err(Errno::INPROGRESS) => Ok(socket),
        Err(error) => Err(error.into()),
    }
}

/// Sets `TCP_NODELAY` and keepalive. Failures are ignored, because they only add latency or delay the
/// detection of a dead peer.
fn set_tcp_options(socket: &OwnedFd) {
    let _ = sockopt::set_tcp_nodelay(socket, true);
    let _ = sockopt::set_socket_keepalive(socket, true);
    let _ = sockopt::set_tcp_keepidle(socket, KEEPALIVE_INTERVAL);
    let _ = sockopt::set_tcp_keepintvl(socket, KEEPALIVE_INTERVAL / 3);
    let _ = sockopt::set_tcp_keepcnt(socket, 3);
}
