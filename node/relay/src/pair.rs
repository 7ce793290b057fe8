//! A relayed connection: the client's socket and its upstream socket to the primary.

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, connect, recv, send, socket_with, sockopt,
};

use crate::flow::{Broken, End, Flow};
use crate::greeting::{self, Answer};
use crate::routes::Place;

/// How long a client waits for a primary before it gets a LOADING error.
const PATIENCE: Duration = Duration::from_secs(10);
/// Initial delay before retrying a primary that has not accepted the client. The delay doubles with each
/// attempt.
const RETRY: Duration = Duration::from_millis(20);
const DOUBLINGS_MAX: u32 = 5;
/// Grace period in which replies from a former primary can still arrive.
const PARTING: Duration = Duration::from_millis(500);
/// How long a client may keep a connection that the primary has closed. Matches the kernel's timeout for
/// half-closed connections.
const FAREWELL: Duration = Duration::from_secs(60);
/// Idle time after which a connection is considered quiescent. An active client sends its next command
/// sooner.
const REST: Duration = Duration::from_millis(20);
/// Matches the default of `tcp-keepalive`.
const KEEPALIVE: Duration = Duration::from_secs(300);
const GREETING_BYTES_MAX: usize = 512;
const TLS_HANDSHAKE: u8 = 0x16;
const NO_OWNER: &[u8] = b"-LOADING Valkey is loading the dataset in memory\r\n";

/// State of the connection to the primary.
#[derive(Debug)]
enum Stage {
    /// Not connected.
    Waiting,
    Connecting,
    /// Waiting for the handshake response. Holds the bytes received so far.
    Greeting(Vec<u8>),
    Open,
}

/// The action that the event loop takes next for a pair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Wait for a socket event.
    Wait,
    /// Serve the pair again after the other pairs.
    GoOn,
    /// Serve the pair again at this time.
    WakeAt(Instant),
    /// Close the pair.
    Close,
}

#[derive(Debug)]
pub struct Pair {
    /// The plain port to which the client connected.
    pub port: u16,
    /// True if the client uses the memcached protocol.
    pub is_memcached: bool,
    pub client: End,
    pub owner: Option<End>,
    /// The primary that the upstream connection targets.
    place: Option<Place>,
    address: Option<SocketAddr>,
    stage: Stage,
    /// Number of connection attempts to the current primary.
    attempts: u32,
    /// True if the pair is in the relay's busy list.
    pub is_busy: bool,
    since: Instant,
    /// Deadline for closing a connection to a former primary, or one that the primary has closed.
    ends_at: Option<Instant>,
    up: Flow,
    down: Flow,
    /// When data was last copied. `is_answered` is true if that data included a reply.
    copied_at: Instant,
    is_answered: bool,
}

impl Pair {
    pub fn new(socket: OwnedFd, address: Option<SocketAddr>, port: u16, now: Instant) -> Self {
        set_options(&socket);
        Self {
            port,
            is_memcached: false,
            client: End::new(socket),
            owner: None,
            place: None,
            address,
            stage: Stage::Waiting,
            attempts: 0,
            is_busy: false,
            since: now,
            ends_at: None,
            up: Flow::default(),
            down: Flow::default(),
            copied_at: now,
            is_answered: true,
        }
    }

    /// Directs the pair to the current primary. Returns true if this opened a new socket, which the caller
    /// must register.
    pub fn follow(&mut self, place: Option<&Place>, now: Instant) -> bool {
        if matches!(self.stage, Stage::Open) {
            if self.place.as_ref() != place {
                self.ends_at.get_or_insert(now + PARTING);
            } else if !self.down.is_over {
                // The route changed only briefly and this node is still the primary, so cancel the deadline.
                self.ends_at = None;
            }
            return false;
        }
        if self.place.as_ref() != place {
            self.let_go();
            self.place = place.cloned();
            self.attempts = 0;
        }
        let Some(place) = place else { return false };
        if self.owner.is_some() {
            return false;
        }
        self.attempts += 1;
        let Ok(socket) = begin_to_connect(place.address) else { return false };
        self.owner = Some(End::new(socket));
        self.stage = Stage::Connecting;
        true
    }

    /// Makes as much progress as possible without blocking.
    pub fn serve(&mut self, buffer: &mut [u8], now: Instant) -> Next {
        if self.ends_at.is_some_and(|at| at <= now) {
            return self.abort();
        }
        if !matches!(self.stage, Stage::Open) {
            let patient_until = self.since + PATIENCE;
            if now >= patient_until {
                return self.refuse(NO_OWNER);
            }
            if let Some(error) = self.approach() {
                return self.refuse(&error);
            }
            if !matches!(self.stage, Stage::Open) {
                let has_failed = self.owner.is_none() && self.place.is_some();
                let retry = RETRY * 2_u32.pow(self.attempts.clamp(1, DOUBLINGS_MAX) - 1);
                return Next::WakeAt(if has_failed { patient_until.min(now + retry) } else { patient_until });
            }
        }
        self.copy(buffer, now)
    }

    /// Returns true if no primary has accepted the client yet.
    pub fn is_untaken(&self) -> bool {
        !matches!(self.stage, Stage::Open)
    }

    /// Returns true if the pair appears to have no request in flight, judging by traffic alone, without
    /// parsing it.
    pub fn is_at_rest(&self, now: Instant) -> bool {
        let has_all = self.up.is_empty() && self.down.is_empty() && self.is_answered;
        matches!(self.stage, Stage::Open) && has_all && now >= self.copied_at + REST
    }

    /// Advances the connect and the handshake without blocking. Returns the primary's error if it rejects the
    /// client.
    fn approach(&mut self) -> Option<Vec<u8>> {
        let owner = self.owner.as_ref()?;
        let mut is_lost = false;
        if matches!(self.stage, Stage::Connecting) {
            match sockopt::socket_error(&owner.socket) {
                Ok(Ok(())) if rustix::net::getpeername(&owner.socket).is_ok_and(|peer| peer.is_some()) => {
                    let token = self.place.as_ref().map_or("", |place| &place.token);
                    let command =
                        greeting::command(self.address, token, self.is_memcached.then_some(self.port));
                    // A new socket always has buffer space for this short command.
                    is_lost = send(&owner.socket, &command, SendFlags::NOSIGNAL) != Ok(command.len());
                    self.stage = Stage::Greeting(Vec::new());
                }
                Ok(Ok(())) => return None,
                _ => is_lost = true,
            }
        }
        if let Stage::Greeting(received) = &mut self.stage
            && !is_lost
        {
            let mut buffer = [0; GREETING_BYTES_MAX];
            match recv(&owner.socket, &mut buffer, RecvFlags::empty()) {
                Ok((0, _)) => is_lost = true,
                Ok((length, _)) => received.extend_from_slice(&buffer[..length]),
                Err(Errno::AGAIN | Errno::INTR) => {}
                Err(_) => is_lost = true,
            }
            match greeting::answer(received) {
                Answer::Unclear => {}
                Answer::NotHere => is_lost = true,
                Answer::Refused => return Some(std::mem::take(received)),
                Answer::Accepted => {
                    self.down.hold(&received[greeting::ACCEPTED_BYTES..]);
                    self.stage = Stage::Open;
                }
            }
        }
        if is_lost {
            self.let_go();
        }
        None
    }

    fn copy(&mut self, buffer: &mut [u8], now: Instant) -> Next {
        let Some(owner) = &mut self.owner else { return Next::Close };
        let before = (self.up.read_bytes, self.down.read_bytes);
        let up = self.up.run(&mut self.client, owner, buffer);
        if up == Err(Broken::Source) {
            return self.abort();
        }
        // Even if writing to the primary has failed, forward the replies that it has already sent.
        let Ok(down) = self.down.run(owner, &self.client, buffer) else { return self.abort() };
        if (self.up.read_bytes, self.down.read_bytes) != before {
            (self.copied_at, self.is_answered) = (now, self.down.read_bytes > before.1);
        }
        if self.down.is_over && (self.up.is_over || up.is_err()) {
            return Next::Close;
        }
        if down || up == Ok(true) {
            return Next::GoOn;
        }
        if self.down.is_over && self.ends_at.is_none() {
            self.ends_at = Some(now + FAREWELL);
        }
        self.ends_at.map_or(Next::Wait, Next::WakeAt)
    }

    fn let_go(&mut self) {
        self.owner = None;
        self.stage = Stage::Waiting;
    }

    /// Resets both connections, so that a client waiting for a reply sees the failure.
    fn abort(&mut self) -> Next {
        for end in std::iter::once(&self.client).chain(&self.owner) {
            // If this fails, the connection is closed gracefully instead.
            let _ = sockopt::set_socket_linger(&end.socket, Some(Duration::ZERO));
        }
        Next::Close
    }

    /// Sends the client an error and closes the pair.
    fn refuse(&self, error: &[u8]) -> Next {
        let mut first = [0; greeting::BINARY_HEADER_BYTES];
        let length = recv(&self.client.socket, &mut first, RecvFlags::PEEK).map_or(0, |(length, _)| length);
        let received = &first[..length];
        if received.first() != Some(&TLS_HANDSHAKE) {
            let error = if self.is_memcached { &greeting::for_memcached(error, received) } else { error };
            // Ignore the failure if the client has already disconnected.
            let _ = send(&self.client.socket, error, SendFlags::NOSIGNAL);
            // Drain the input, because closing with unread data would reset the connection before the client
            // reads the error.
            let _ = recv(&self.client.socket, &mut [0; 4096], RecvFlags::empty());
        }
        Next::Close
    }
}

fn begin_to_connect(address: SocketAddr) -> io::Result<OwnedFd> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
    let socket = socket_with(family, SocketType::STREAM, flags, None)?;
    set_options(&socket);
    match connect(&socket, &address) {
        Ok(()) | Err(Errno::INPROGRESS) => Ok(socket),
        Err(error) => Err(error.into()),
    }
}

/// Sets `TCP_NODELAY` and keepalive. Failures are ignored, because they only add latency or delay the
/// detection of a dead peer.
fn set_options(socket: &OwnedFd) {
    let _ = sockopt::set_tcp_nodelay(socket, true);
    let _ = sockopt::set_socket_keepalive(socket, true);
    let _ = sockopt::set_tcp_keepidle(socket, KEEPALIVE);
    let _ = sockopt::set_tcp_keepintvl(socket, KEEPALIVE / 3);
    let _ = sockopt::set_tcp_keepcnt(socket, 3);
}
