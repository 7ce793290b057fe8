//! The event loop. Accepts clients while their port's primary is on another host, and forwards those clients
//! to that primary.

use std::ffi::OsStr;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::{Duration, Instant};

use pycluster_resp::Protocol;
use pycluster_system::descriptors::{Accepted, Acceptor, Budget, Role};
use pycluster_system::sockets::{MAX_CLIENTS_ERROR, is_from_this_machine, send_rejection};
use pycluster_system::tcp_liveness::{CHECK_INTERVAL, set_node_timeout};
use rustix::net::{RecvFlags, SocketAddrUnix, getpeername, getsockname, recv};

use crate::pair::{ConnectionPair, NextAction};
use crate::pairs::ConnectionPairs;
use crate::poll::{Event, Poll, Source};
use crate::routes::{Route, parse, parse_node_timeout};

/// Size of one read, and therefore the maximum buffered per direction.
const READ_BYTES: usize = 16 << 10;
const MESSAGE_BYTES_MAX: usize = 16 << 10;
/// Maximum number of clients accepted before existing connections are served again.
const ACCEPTS_PER_EVENT_MAX: usize = 64;
/// How long accepting is paused after file descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The supervisor's message that starts a graceful shutdown.
const SHUTDOWN_MESSAGE: &[u8] = b"leave\n";
/// How long clients have to receive their replies during shutdown. `DRAIN_POLL_INTERVAL` is the interval
/// between checks for idle clients.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long the requests of busy or blocked clients are still forwarded during shutdown.
const BUSY_CLIENT_GRACE: Duration = Duration::from_millis(250);

#[derive(Debug)]
struct Listener<'a> {
    socket: &'a OwnedFd,
    port: u16,
    is_accepting: bool,
}

#[derive(Debug)]
pub struct Relay<'a> {
    poll: Poll,
    control: &'a OwnedFd,
    listeners: Vec<Listener<'a>>,
    routes: Vec<Route>,
    pairs: ConnectionPairs,
    acceptor: Acceptor,
    buffer: Vec<u8>,
    /// Pairs that have more work ready.
    busy: Vec<usize>,
    /// Accepting is paused until this time, because file descriptors ran out.
    accept_paused_until: Option<Instant>,
    /// When the shutdown began.
    shutdown_at: Option<Instant>,
    /// When the connections are next checked for a partition.
    next_check_at: Instant,
}

impl<'a> Relay<'a> {
    /// Creates a relay for the plain ports on which `sockets` listen. The bus sends routes to the datagram
    /// socket `control`.
    ///
    /// # Errors
    ///
    /// Returns an error if a descriptor is not such a socket or cannot be polled.
    pub fn new(control: &'a OwnedFd, sockets: &'a [OwnedFd]) -> io::Result<Self> {
        Budget::raise(Role::Forwarder, 1);
        let mut acceptor = Acceptor::default();
        acceptor.reserve();
        let poll = Poll::new()?;
        poll.register_readable(control, Source::Control)?;
        let listeners =
            sockets.iter().map(|socket| Ok(Listener { socket, port: port_of(socket)?, is_accepting: false }));
        Ok(Self {
            poll,
            control,
            listeners: listeners.collect::<io::Result<_>>()?,
            routes: Vec::new(),
            pairs: ConnectionPairs::default(),
            acceptor,
            buffer: vec![0; READ_BYTES],
            busy: Vec::new(),
            accept_paused_until: None,
            shutdown_at: None,
            next_check_at: Instant::now(),
        })
    }

    /// Runs until the supervisor requests a shutdown and the clients are drained.
    ///
    /// # Errors
    ///
    /// Returns an error if waiting for events fails.
    pub fn run(&mut self) -> io::Result<()> {
        let mut events = Vec::new();
        while self.pairs.len() > 0 || self.shutdown_at.is_none() {
            self.turn(&mut events)?;
            if let Some(start) = self.shutdown_at {
                let now = Instant::now();
                if now >= start + DRAIN_TIMEOUT {
                    eprintln!("closing {} connections that have not received all replies", self.pairs.len());
                    break;
                }
                let is_overdue = now >= start + BUSY_CLIENT_GRACE;
                for index in self.pairs.indexes() {
                    if self.pairs.get(index).is_some_and(|pair| pair.drain(is_overdue, now)) {
                        self.pairs.remove(index);
                    } else {
                        self.serve(index, now);
                    }
                }
            }
        }
        Ok(())
    }

    fn turn(&mut self, events: &mut Vec<Event>) -> io::Result<()> {
        let next_check_at = (self.pairs.len() > 0).then_some(self.next_check_at);
        let next_deadline =
            [self.pairs.next_deadline(), self.accept_paused_until, next_check_at].into_iter().flatten().min();
        let until = next_deadline.map(|time| time.saturating_duration_since(Instant::now()));
        let until = if self.shutdown_at.is_some() { Some(DRAIN_POLL_INTERVAL) } else { until };
        let timeout = if self.busy.is_empty() { until } else { Some(Duration::ZERO) };
        self.poll.wait(timeout, events)?;
        let now = Instant::now();
        for event in events.iter() {
            self.handle(event, now);
        }
        for index in std::mem::take(&mut self.busy) {
            if let Some(pair) = self.pairs.get(index) {
                pair.is_busy = false;
            }
            self.serve(index, now);
        }
        for index in self.pairs.due_indexes(now) {
            self.update_route(index, now);
            self.serve(index, now);
        }
        if now >= self.next_check_at {
            self.next_check_at = now + CHECK_INTERVAL;
            for index in self.pairs.indexes() {
                if let Some(action) = self.pairs.get(index).and_then(ConnectionPair::reset_if_stalled) {
                    self.apply(index, action);
                }
            }
        }
        self.pairs.recycle_indexes();
        self.accept_paused_until = self.accept_paused_until.filter(|until| *until > now);
        self.update_listeners();
        Ok(())
    }

    fn handle(&mut self, event: &Event, now: Instant) {
        match event.source {
            Source::Control => self.receive_routes(now),
            Source::Listener(index) => self.accept(index, now),
            Source::Client(index) => {
                let Some(pair) = self.pairs.get(index) else { return };
                if event.is_lost() && pair.is_awaiting_primary() {
                    self.pairs.remove(index);
                    return;
                }
                pair.client.is_readable |= event.is_readable();
                pair.client.has_hung_up |= event.has_hung_up();
                self.serve(index, now);
            }
            Source::Upstream(index) => {
                let Some(owner) = self.pairs.get(index).and_then(|pair| pair.upstream.as_mut()) else {
                    return;
                };
                owner.is_readable |= event.is_readable();
                owner.has_hung_up |= event.has_hung_up();
                self.serve(index, now);
            }
        }
    }

    fn receive_routes(&mut self, now: Instant) {
        let mut message = [0; MESSAGE_BYTES_MAX];
        while let Ok((length, _)) = recv(self.control, &mut message, RecvFlags::DONTWAIT) {
            if &message[..length] == SHUTDOWN_MESSAGE {
                self.shutdown_at.get_or_insert(now);
                continue;
            }
            if let Some(timeout_ms) = parse_node_timeout(&message[..length]) {
                set_node_timeout(timeout_ms);
                continue;
            }
            match parse(&message[..length]) {
                Some(routes) if routes == self.routes => {}
                Some(routes) => {
                    self.routes = routes;
                    for index in self.pairs.indexes() {
                        self.update_route(index, now);
                        self.serve(index, now);
                    }
                }
                None => eprintln!("ignored a malformed routes message"),
            }
        }
    }

    fn accept(&mut self, index: usize, now: Instant) {
        let Listener { socket: listener, port, is_accepting: true } = self.listeners[index] else { return };
        let is_memcached = route_of(&self.routes, port).is_some_and(|route| route.is_memcached);
        let protocol = if is_memcached { Protocol::Memcached } else { Protocol::Resp2 };
        let refuse = |socket: &OwnedFd| send_rejection(socket, MAX_CLIENTS_ERROR, Some(protocol));
        let pairs_max = Budget::current().clients(Role::Forwarder);
        for _ in 0..ACCEPTS_PER_EVENT_MAX {
            match self.acceptor.accept(listener, refuse) {
                Accepted::Socket(socket) if self.pairs.len() as u64 >= pairs_max => refuse(&socket),
                Accepted::Socket(socket) => {
                    let peer = getpeername(&socket).ok().flatten();
                    let address = peer.and_then(|address| SocketAddr::try_from(address).ok());
                    let address = match address {
                        _ if is_from_this_machine(&socket) => None,
                        // The client has reset the connection. Without an address, its input would count as local.
                        None => continue,
                        remote => remote,
                    };
                    let pair = self.pairs.add(ConnectionPair::new(socket, address, port, now));
                    let client = &self.pairs.get(pair).expect("the pair was just added").client;
                    if self.poll.register(&client.socket, Source::Client(pair)).is_err() {
                        self.pairs.remove(pair);
                        return;
                    }
                    self.update_route(pair, now);
                    self.serve(pair, now);
                }
                Accepted::Exhausted => {
                    self.accept_paused_until = Some(now + ACCEPT_PAUSE);
                    return;
                }
                Accepted::Nothing => return,
            }
        }
    }

    /// Directs a pair to the current primary of its port.
    fn update_route(&mut self, index: usize, now: Instant) {
        let Some(pair) = self.pairs.get(index) else { return };
        let route = route_of(&self.routes, pair.port);
        pair.is_memcached = route.is_some_and(|route| route.is_memcached);
        if pair.route_to(route.and_then(|route| route.primary.as_ref()), now)
            && let Some(owner) = &pair.upstream
            && self.poll.register(&owner.socket, Source::Upstream(index)).is_err()
        {
            self.pairs.remove(index);
        }
    }

    fn serve(&mut self, index: usize, now: Instant) {
        let Some(pair) = self.pairs.get(index) else { return };
        let action = pair.serve(&mut self.buffer, now);
        self.apply(index, action);
    }

    fn apply(&mut self, index: usize, action: NextAction) {
        let Some(pair) = self.pairs.get(index) else { return };
        match action {
            NextAction::Wait => self.pairs.set_timer(index, None),
            NextAction::WakeAt(time) => self.pairs.set_timer(index, Some(time)),
            NextAction::Continue if pair.is_busy => {}
            NextAction::Continue => {
                pair.is_busy = true;
                self.busy.push(index);
            }
            NextAction::Close => self.pairs.remove(index),
        }
    }

    /// Enables the listeners whose primary is on another host. During a shutdown, new clients
    /// wait in the listen backlog, where the next relay accepts them.
    fn update_listeners(&mut self) {
        let may_accept = self.accept_paused_until.is_none() && self.shutdown_at.is_none();
        for (index, listener) in self.listeners.iter_mut().enumerate() {
            let owner = route_of(&self.routes, listener.port).and_then(|route| route.primary.as_ref());
            let is_remote = owner.is_some_and(|primary| !primary.is_local);
            if listener.is_accepting == (is_remote && may_accept) {
                continue;
            }
            if listener.is_accepting {
                self.poll.deregister(listener.socket);
                listener.is_accepting = false;
            } else {
                listener.is_accepting =
                    self.poll.register_readable(listener.socket, Source::Listener(index)).is_ok();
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
