//! The event loop. Accepts clients while their port's primary is on another host, and forwards them to it.

use std::ffi::OsStr;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::net::{RecvFlags, SocketAddrUnix, SocketFlags, acceptfrom_with, getsockname, recv};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::pair::{Next, Pair};
use crate::pairs::Pairs;
use crate::poll::{Event, Poll, Source};
use crate::routes::{Route, parse};

/// Size of one read, and therefore the maximum buffered per direction.
const READ_BYTES: usize = 16 << 10;
const MESSAGE_BYTES_MAX: usize = 16 << 10;
/// Maximum number of clients accepted before existing connections are served again.
const ACCEPTS_MAX: usize = 64;
/// File descriptors reserved for everything except client connections.
const OTHERS: usize = 32;
/// How long accepting is paused after file descriptors run out.
const SHORTAGE: Duration = Duration::from_millis(100);
/// The supervisor's message that starts a graceful shutdown.
const LEAVE: &[u8] = b"leave\n";
/// How long clients have to receive their replies during shutdown. `LOOK` is the interval between checks for
/// idle clients.
const LEAVING: Duration = Duration::from_secs(1);
const LOOK: Duration = Duration::from_millis(10);

#[derive(Debug)]
struct Listener<'a> {
    socket: &'a OwnedFd,
    port: u16,
    accepts: bool,
}

#[derive(Debug)]
pub struct Relay<'a> {
    poll: Poll,
    control: &'a OwnedFd,
    listeners: Vec<Listener<'a>>,
    routes: Vec<Route>,
    pairs: Pairs,
    pairs_max: usize,
    buffer: Vec<u8>,
    /// Pairs that have more work ready.
    busy: Vec<usize>,
    /// Accepting is paused until this time, because file descriptors ran out.
    short_until: Option<Instant>,
    /// The shutdown deadline, at which all remaining connections are closed.
    ends_at: Option<Instant>,
}

impl<'a> Relay<'a> {
    /// Creates a relay for the plain ports on which `sockets` listen. The bus sends routes to the datagram
    /// socket `control`.
    ///
    /// # Errors
    ///
    /// Returns an error if a descriptor is not such a socket or cannot be polled.
    pub fn new(control: &'a OwnedFd, sockets: &'a [OwnedFd]) -> io::Result<Self> {
        let poll = Poll::new()?;
        poll.watch_input(control, Source::Control)?;
        let listeners =
            sockets.iter().map(|socket| Ok(Listener { socket, port: port_of(socket)?, accepts: false }));
        Ok(Self {
            poll,
            control,
            listeners: listeners.collect::<io::Result<_>>()?,
            routes: Vec::new(),
            pairs: Pairs::default(),
            pairs_max: room_for_pairs(),
            buffer: vec![0; READ_BYTES],
            busy: Vec::new(),
            short_until: None,
            ends_at: None,
        })
    }

    /// Runs until the supervisor requests a shutdown and the clients are drained.
    ///
    /// # Errors
    ///
    /// Returns an error if waiting for events fails.
    pub fn run(&mut self) -> io::Result<()> {
        let mut events = Vec::new();
        while self.pairs.len() > 0 || self.ends_at.is_none() {
            self.turn(&mut events)?;
            if let Some(end) = self.ends_at {
                let now = Instant::now();
                if now >= end {
                    break;
                }
                for number in self.pairs.numbers() {
                    if self.pairs.get(number).is_some_and(|pair| pair.is_at_rest(now)) {
                        self.pairs.remove(number);
                    }
                }
            }
        }
        Ok(())
    }

    fn turn(&mut self, events: &mut Vec<Event>) -> io::Result<()> {
        let next_time = self.pairs.next_time().into_iter().chain(self.short_until).min();
        let until = next_time.map(|time| time.saturating_duration_since(Instant::now()));
        let until = if self.ends_at.is_some() { Some(LOOK) } else { until };
        let timeout = if self.busy.is_empty() { until } else { Some(Duration::ZERO) };
        self.poll.wait(timeout, events)?;
        let now = Instant::now();
        for event in events.iter() {
            self.handle(event, now);
        }
        for number in std::mem::take(&mut self.busy) {
            if let Some(pair) = self.pairs.get(number) {
                pair.is_busy = false;
            }
            self.serve(number, now);
        }
        for number in self.pairs.due(now) {
            self.follow(number, now);
            self.serve(number, now);
        }
        self.pairs.reuse();
        self.short_until = self.short_until.filter(|until| *until > now);
        self.choose_listeners();
        Ok(())
    }

    fn handle(&mut self, event: &Event, now: Instant) {
        match event.source {
            Source::Control => self.receive_routes(now),
            Source::Listener(number) => self.accept(number, now),
            Source::Client(number) => {
                let Some(pair) = self.pairs.get(number) else { return };
                if event.is_lost() && pair.is_untaken() {
                    self.pairs.remove(number);
                    return;
                }
                pair.client.is_readable |= event.is_readable();
                pair.client.has_hung_up |= event.has_hung_up();
                self.serve(number, now);
            }
            Source::Owner(number) => {
                let Some(owner) = self.pairs.get(number).and_then(|pair| pair.owner.as_mut()) else { return };
                owner.is_readable |= event.is_readable();
                owner.has_hung_up |= event.has_hung_up();
                self.serve(number, now);
            }
        }
    }

    fn receive_routes(&mut self, now: Instant) {
        let mut message = [0; MESSAGE_BYTES_MAX];
        while let Ok((length, _)) = recv(self.control, &mut message, RecvFlags::DONTWAIT) {
            if &message[..length] == LEAVE {
                self.ends_at.get_or_insert(now + LEAVING);
                continue;
            }
            match parse(&message[..length]) {
                Some(routes) if routes == self.routes => {}
                Some(routes) => {
                    self.routes = routes;
                    for number in self.pairs.numbers() {
                        self.follow(number, now);
                        self.serve(number, now);
                    }
                }
                None => eprintln!("ignored a malformed routes message"),
            }
        }
    }

    fn accept(&mut self, number: usize, now: Instant) {
        for _ in 0..ACCEPTS_MAX {
            let listener = &self.listeners[number];
            if !listener.accepts || self.pairs.len() >= self.pairs_max {
                return;
            }
            let port = listener.port;
            match acceptfrom_with(listener.socket, SocketFlags::NONBLOCK | SocketFlags::CLOEXEC) {
                Ok((socket, address)) => {
                    let address = address.and_then(|address| SocketAddr::try_from(address).ok());
                    let pair = self.pairs.add(Pair::new(socket, address, port, now));
                    let client = &self.pairs.get(pair).expect("the pair was just added").client;
                    if self.poll.watch(&client.socket, Source::Client(pair)).is_err() {
                        self.pairs.remove(pair);
                        return;
                    }
                    self.follow(pair, now);
                    self.serve(pair, now);
                }
                // The remaining clients wait in the listen backlog.
                Err(Errno::MFILE | Errno::NFILE) => {
                    self.short_until = Some(now + SHORTAGE);
                    return;
                }
                Err(_) => return,
            }
        }
    }

    /// Directs a pair to the current primary of its port.
    fn follow(&mut self, number: usize, now: Instant) {
        let Some(pair) = self.pairs.get(number) else { return };
        let route = route_of(&self.routes, pair.port);
        pair.is_memcached = route.is_some_and(|route| route.is_memcached);
        if pair.follow(route.and_then(|route| route.owner.as_ref()), now)
            && let Some(owner) = &pair.owner
            && self.poll.watch(&owner.socket, Source::Owner(number)).is_err()
        {
            self.pairs.remove(number);
        }
    }

    fn serve(&mut self, number: usize, now: Instant) {
        let Some(pair) = self.pairs.get(number) else { return };
        match pair.serve(&mut self.buffer, now) {
            Next::Wait => self.pairs.wake_at(number, None),
            Next::WakeAt(time) => self.pairs.wake_at(number, Some(time)),
            Next::GoOn if pair.is_busy => {}
            Next::GoOn => {
                pair.is_busy = true;
                self.busy.push(number);
            }
            Next::Close => self.pairs.remove(number),
        }
    }

    /// Enables the listeners whose primary is on another host, as long as there is capacity. Other clients
    /// wait in the listen backlog, where the next relay accepts them if this one shuts down.
    fn choose_listeners(&mut self) {
        let may_accept = self.short_until.is_none() && self.ends_at.is_none();
        let has_room = may_accept && self.pairs.len() < self.pairs_max;
        for (number, listener) in self.listeners.iter_mut().enumerate() {
            let owner = route_of(&self.routes, listener.port).and_then(|route| route.owner.as_ref());
            let is_away = owner.is_some_and(|place| !place.is_here);
            if listener.accepts == (is_away && has_room) {
                continue;
            }
            if listener.accepts {
                self.poll.forget(listener.socket);
                listener.accepts = false;
            } else {
                listener.accepts = self.poll.watch_input(listener.socket, Source::Listener(number)).is_ok();
            }
        }
    }
}

fn route_of(routes: &[Route], port: u16) -> Option<&Route> {
    routes.iter().find(|route| route.port == port)
}

/// Returns the port that a socket serves. For a Unix socket, the port comes from its name, `PORT.sock`.
fn port_of(socket: &OwnedFd) -> io::Result<u16> {
    let local = getsockname(socket)?;
    let Ok(unix) = SocketAddrUnix::try_from(local.clone()) else {
        return Ok(SocketAddr::try_from(local)?.port());
    };
    let path = unix.path_bytes().map(|path| Path::new(OsStr::from_bytes(path)));
    let name = path.and_then(Path::file_stem).and_then(OsStr::to_str);
    name.and_then(|name| name.parse().ok()).ok_or_else(|| io::Error::from(io::ErrorKind::InvalidInput))
}

/// Raises the file descriptor limit as far as the system allows, and returns how many pairs fit.
fn room_for_pairs() -> usize {
    let limit = getrlimit(Resource::Nofile);
    // If this fails, the current limit stays in effect.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum });
    let descriptors = getrlimit(Resource::Nofile).current.map_or(usize::MAX, |limit| limit as usize);
    (descriptors.saturating_sub(OTHERS) / 2).max(1)
}
