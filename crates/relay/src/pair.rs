//! A relayed connection: the client's socket and its upstream socket to the primary.

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use pycluster_system::tcp_liveness::{configure_link, is_stalled, link_timeout, reset_on_close};
use rustix::io::Errno;
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, connect, recv, send, socket_with, sockopt,
};

use crate::flow::Endpoint;
use crate::handshake::{self, HandshakeResponse};
use crate::routes::Primary;
use crate::tunnel::Tunnel;

/// How long a client waits for a primary before it gets a LOADING error. A longer link timeout extends it.
const PRIMARY_WAIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Initial delay before retrying a primary that has not accepted the client. The delay doubles with each
/// attempt.
const RETRY_DELAY: Duration = Duration::from_millis(20);
const BACKOFF_STEPS_MAX: u32 = 5;
/// A connection attempt is replaced after this time, because the kernel repeats its SYN with backoff.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Matches the default of `tcp-keepalive`.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(300);
const TLS_HANDSHAKE_BYTE: u8 = 0x16;
/// Clients retry after `LOADING`, so these errors use that code.
const NO_PRIMARY_ERROR: &[u8] = b"-LOADING this port has no primary yet; check `pycluster status`\r\n";
const UNAVAILABLE_ERROR: &[u8] =
    b"-LOADING this port's primary is unreachable from this host or not ready; check `pycluster status`\r\n";

/// State of the connection to the primary.
#[derive(Debug)]
enum UpstreamState {
    /// Not connected.
    Disconnected,
    /// Holds the deadline of the attempt.
    Connecting(Instant),
    /// Waiting for the handshake response. Holds the bytes received so far.
    Handshaking(Vec<u8>),
    Open(Tunnel),
}

/// The action that the event loop takes next for a pair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextAction {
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
pub(crate) struct ConnectionPair {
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
}

impl ConnectionPair {
    pub(crate) fn new(socket: OwnedFd, address: Option<SocketAddr>, port: u16, now: Instant) -> Self {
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
        }
    }

    /// Directs the pair to the current primary. Returns true if this opened a new socket, which the caller
    /// must register.
    pub(crate) fn route_to(&mut self, primary: Option<&Primary>, now: Instant) -> bool {
        match &mut self.state {
            UpstreamState::Open(tunnel) => {
                tunnel.set_superseded(self.primary.as_ref() != primary, now);
                return false;
            }
            UpstreamState::Connecting(deadline) if now >= *deadline => self.drop_upstream(),
            _ => {}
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
        self.state = UpstreamState::Connecting(now + CONNECT_TIMEOUT);
        true
    }

    /// Makes as much progress as possible without blocking.
    pub(crate) fn serve(&mut self, buffer: &mut [u8], now: Instant) -> NextAction {
        let deadline = self.accepted_at + PRIMARY_WAIT_TIMEOUT.max(link_timeout());
        if self.is_awaiting_primary() {
            if now >= deadline {
                return self.reject(if self.primary.is_some() {
                    UNAVAILABLE_ERROR
                } else {
                    NO_PRIMARY_ERROR
                });
            }
            if let Some(error) = self.advance_handshake(now) {
                return self.reject(&error);
            }
        }
        match &mut self.state {
            UpstreamState::Open(tunnel) => tunnel.forward(&mut self.client, &mut self.upstream, buffer, now),
            UpstreamState::Connecting(until) => NextAction::WakeAt(deadline.min(*until)),
            UpstreamState::Disconnected if self.primary.is_some() => {
                let retry = RETRY_DELAY * 2_u32.pow(self.attempts.clamp(1, BACKOFF_STEPS_MAX) - 1);
                NextAction::WakeAt(deadline.min(now + retry))
            }
            _ => NextAction::WakeAt(deadline),
        }
    }

    /// Returns true if no primary has accepted the client yet.
    pub(crate) fn is_awaiting_primary(&self) -> bool {
        !matches!(self.state, UpstreamState::Open(_))
    }

    /// Gives up the connection to the primary if a partition has stalled it. Returns `None` if it has not.
    pub(crate) fn reset_if_stalled(&mut self) -> Option<NextAction> {
        let upstream = self.upstream.as_ref().filter(|upstream| is_stalled(&upstream.socket))?;
        reset_on_close(&upstream.socket);
        if let UpstreamState::Open(tunnel) = &mut self.state {
            return Some(tunnel.lose_primary(&self.client, &mut self.upstream));
        }
        self.drop_upstream();
        Some(NextAction::Continue)
    }

    /// Advances a graceful shutdown. Requests are forwarded until the connection is idle, or until
    /// `is_overdue`. Returns true once the pair can be closed.
    pub(crate) fn drain(&mut self, is_overdue: bool, now: Instant) -> bool {
        let UpstreamState::Open(tunnel) = &mut self.state else { return is_overdue };
        if is_overdue || tunnel.is_idle(now) {
            tunnel.close_input(self.upstream.as_ref());
        }
        tunnel.is_delivered(&self.client)
    }

    /// Advances the connect and the handshake without blocking. Returns the primary's error if it rejects the
    /// client.
    fn advance_handshake(&mut self, now: Instant) -> Option<Vec<u8>> {
        let upstream = self.upstream.as_ref()?;
        let mut is_lost = false;
        if matches!(self.state, UpstreamState::Connecting(_)) {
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
            let mut buffer = [0; handshake::RESPONSE_BYTES_MAX];
            match recv(&upstream.socket, &mut buffer, RecvFlags::empty()) {
                Ok((0, _)) => is_lost = true,
                Ok((length, _)) => received.extend_from_slice(&buffer[..length]),
                Err(Errno::AGAIN | Errno::INTR) => {}
                Err(_) => is_lost = true,
            }
            match handshake::parse_response(received) {
                HandshakeResponse::Incomplete => {}
                HandshakeResponse::Retry => is_lost = true,
                HandshakeResponse::Refused => return Some(std::mem::take(received)),
                HandshakeResponse::Accepted => {
                    let tunnel = Tunnel::new(&received[handshake::ACCEPTED_REPLY_BYTES..], now);
                    self.state = UpstreamState::Open(tunnel);
                }
            }
        }
        if is_lost {
            self.drop_upstream();
        }
        None
    }

    fn drop_upstream(&mut self) {
        self.upstream = None;
        self.state = UpstreamState::Disconnected;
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
    configure_link(&socket);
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
