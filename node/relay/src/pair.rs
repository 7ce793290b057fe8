//! A client and its way to the owner.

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

/// How long a client waits for an owner. After that it is told to try again.
const PATIENCE: Duration = Duration::from_secs(10);
/// When the next attempt is made with an owner that does not take the client yet. Each further one comes after twice the time.
const RETRY: Duration = Duration::from_millis(20);
const DOUBLINGS_MAX: u32 = 5;
/// What a former owner has answered has come by then.
const PARTING: Duration = Duration::from_millis(500);
/// How long a client may keep a connection that the owner has ended: as long as the system gives it.
const FAREWELL: Duration = Duration::from_secs(60);
/// Who sends one command after the other has sent the next within this time.
const REST: Duration = Duration::from_millis(20);
/// As `tcp-keepalive` is by default.
const KEEPALIVE: Duration = Duration::from_secs(300);
const GREETING_BYTES_MAX: usize = 512;
const TLS_HANDSHAKE: u8 = 0x16;
const NO_OWNER: &[u8] = b"-LOADING Valkey is loading the dataset in memory\r\n";

/// How far the connection to the owner is.
#[derive(Debug)]
enum Stage {
    /// There is none.
    Waiting,
    Connecting,
    /// The answer's beginning, if it has come.
    Greeting(Vec<u8>),
    Open,
}

/// What is to be done with a pair next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Nothing until a socket has changed.
    Wait,
    /// The same again, after others.
    GoOn,
    /// To look at it at this time.
    WakeAt(Instant),
    /// It is over.
    Close,
}

#[derive(Debug)]
pub struct Pair {
    /// The plain port that the client has come to.
    pub port: u16,
    /// The client speaks memcached's protocol.
    pub is_memcached: bool,
    pub client: End,
    pub owner: Option<End>,
    /// Whom the connection leads to.
    place: Option<Place>,
    address: Option<SocketAddr>,
    stage: Stage,
    /// Attempts to reach this owner.
    attempts: u32,
    /// It is among the relay's busy pairs.
    pub is_busy: bool,
    since: Instant,
    /// When a connection to a former owner, or one that the owner has ended, is closed.
    ends_at: Option<Instant>,
    up: Flow,
    down: Flow,
    /// When bytes were copied last, and whether these were an answer.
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

    /// Go to the owner as it is now. Returns whether there is a new connection, which has to be watched.
    pub fn follow(&mut self, place: Option<&Place>, now: Instant) -> bool {
        if matches!(self.stage, Stage::Open) {
            if self.place.as_ref() != place {
                self.ends_at.get_or_insert(now + PARTING);
            } else if !self.down.is_over {
                // It could not be written to for a moment, and is the owner still.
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

    /// Do what can be done now.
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

    /// Whether no owner has taken the client so far.
    pub fn is_untaken(&self) -> bool {
        !matches!(self.stage, Stage::Open)
    }

    /// Whether it can end without anybody missing an answer, as far as that shows without reading what is said.
    pub fn is_at_rest(&self, now: Instant) -> bool {
        let has_all = self.up.is_empty() && self.down.is_empty() && self.is_answered;
        matches!(self.stage, Stage::Open) && has_all && now >= self.copied_at + REST
    }

    /// Take the next steps towards the owner that do not need waiting. Returns the error by which it refuses the client.
    fn approach(&mut self) -> Option<Vec<u8>> {
        let owner = self.owner.as_ref()?;
        let mut is_lost = false;
        if matches!(self.stage, Stage::Connecting) {
            match sockopt::socket_error(&owner.socket) {
                Ok(Ok(())) if rustix::net::getpeername(&owner.socket).is_ok_and(|peer| peer.is_some()) => {
                    let token = self.place.as_ref().map_or("", |place| &place.token);
                    let command =
                        greeting::command(self.address, token, self.is_memcached.then_some(self.port));
                    // A new connection takes so little at once.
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
        // When the owner takes no more, what it has answered before is still passed on.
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

    /// End both connections as one that has failed: whoever waits for an answer knows that none comes.
    fn abort(&mut self) -> Next {
        for end in std::iter::once(&self.client).chain(&self.owner) {
            // Closed in order instead, if that can't be set.
            let _ = sockopt::set_socket_linger(&end.socket, Some(Duration::ZERO));
        }
        Next::Close
    }

    /// Tell the client why it is not served.
    fn refuse(&self, error: &[u8]) -> Next {
        let mut first = [0; greeting::BINARY_HEADER_BYTES];
        let length = recv(&self.client.socket, &mut first, RecvFlags::PEEK).map_or(0, |(length, _)| length);
        let received = &first[..length];
        if received.first() != Some(&TLS_HANDSHAKE) {
            let error = if self.is_memcached { &greeting::for_memcached(error, received) } else { error };
            // Who has gone needs no answer.
            let _ = send(&self.client.socket, error, SendFlags::NOSIGNAL);
            // What is left unread would reset the connection before the answer is heard.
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

/// Options that can't be set cost latency or a late notice of a dead peer, not the connection.
fn set_options(socket: &OwnedFd) {
    let _ = sockopt::set_tcp_nodelay(socket, true);
    let _ = sockopt::set_socket_keepalive(socket, true);
    let _ = sockopt::set_tcp_keepidle(socket, KEEPALIVE);
    let _ = sockopt::set_tcp_keepintvl(socket, KEEPALIVE / 3);
    let _ = sockopt::set_tcp_keepcnt(socket, 3);
}
