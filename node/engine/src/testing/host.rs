//! Test nodes with a reactor and real sockets.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use super::Node;
use crate::disk::Waker;
use crate::image::Images;
use crate::migration::Migrations;
use crate::ownership::Topology;
use crate::reactor::Reactor;
use crate::replication::Handshake;
use crate::server::Core;
use crate::slot::SLOT_COUNT;
use crate::tls::Transport;

/// A test node whose clients are connected over sockets.
pub struct Host {
    pub core: Core,
    pub reactor: Reactor,
}

/// The test's end of a connection to a [`Host`].
pub struct Wire(UnixStream);

impl Host {
    /// Creates a standalone node.
    pub fn alone() -> Self {
        let reactor = Reactor::new(10).expect("creating the reactor should succeed");
        let mut core = Node::alone().core;
        core.server.images = Images::new(Some(reactor.waker()));
        core.server.migrations = Migrations::new(Some(reactor.waker()));
        Self { core, reactor }
    }

    /// Creates a cluster node that serves the slots below `end`.
    pub fn member(end: u16) -> Self {
        let mut host = Self::alone();
        let images = std::mem::take(&mut host.core.server.images);
        host.core = Node::member().core;
        host.core.server.images = images;
        host.serve_slots_below(end);
        host
    }

    /// Makes the node serve the slots below `end`. The remaining slots belong to `there:2`.
    pub fn serve_slots_below(&mut self, end: u16) {
        let owners: Vec<u8> =
            (0..SLOT_COUNT).flat_map(|slot| u16::to_le_bytes(u16::from(slot >= end))).collect();
        let endpoints = vec![("here".to_owned(), 1), ("there".to_owned(), 2)];
        self.set_topology(
            Topology::new(&owners, endpoints, Some(0), false, None).expect("the topology should be valid"),
        );
    }

    /// Applies a new slot topology.
    pub fn set_topology(&mut self, topology: Topology) {
        self.core.take_topology(topology);
        self.reactor.topology_changed(&mut self.core).expect("applying the topology should succeed");
    }

    /// Returns the reactor's waker.
    pub fn waker(&self) -> Arc<Waker> {
        self.reactor.waker()
    }

    /// Connects a client.
    pub fn connect(&mut self) -> Wire {
        let (ours, theirs) = UnixStream::pair().expect("socketpair should succeed");
        ours.set_nonblocking(true).expect("set_nonblocking should succeed");
        theirs.set_nonblocking(true).expect("set_nonblocking should succeed");
        self.reactor.welcome(&mut self.core, ours.into());
        Wire(theirs)
    }

    /// Connects a memcached client to database `db`.
    pub fn connect_memcached(&mut self, db: usize) -> Wire {
        let wire = self.connect();
        let newest = self.core.server.clients.others_mut().max_by_key(|client| client.session.id);
        newest.expect("a client has just connected").speak_memcached(db);
        wire
    }

    /// Opens an outgoing pub/sub link and returns its remote end.
    pub fn link_to(&mut self, name: &str) -> Wire {
        let (ours, theirs) = UnixStream::pair().expect("socketpair should succeed");
        theirs.set_nonblocking(true).expect("set_nonblocking should succeed");
        self.reactor.send_on(&mut self.core, ours.into(), name).expect("registering the link should succeed");
        Wire(theirs)
    }

    /// Attaches the node to a primary that has answered PSYNC and then sent `received`. Returns the primary's
    /// end of the link.
    pub fn follow(&mut self, handshake: Handshake, received: &[u8]) -> Wire {
        let (ours, theirs) = UnixStream::pair().expect("socketpair should succeed");
        theirs.set_nonblocking(true).expect("set_nonblocking should succeed");
        self.core.set_primary("there", 1);
        let result = self.reactor.follow(&mut self.core, ours.into(), Transport::Clear, handshake, received);
        result.expect("registering the link should succeed");
        Wire(theirs)
    }

    /// Opens an incoming pub/sub link and returns its remote end.
    pub fn link_from(&mut self) -> Wire {
        let (ours, theirs) = UnixStream::pair().expect("socketpair should succeed");
        theirs.set_nonblocking(true).expect("set_nonblocking should succeed");
        self.reactor.receive_on(ours.into()).expect("registering the link should succeed");
        Wire(theirs)
    }

    /// Forgets a peer node.
    pub fn forget_peer(&mut self, node_id: &str) {
        self.reactor.forget_peer(&mut self.core, node_id);
    }

    /// Connects a client over TCP, which reports a closed peer differently from a Unix socket.
    pub fn connect_over_tcp(&mut self) -> Wire {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bind should succeed");
        let theirs = TcpStream::connect(listener.local_addr().expect("the listener has an address"))
            .expect("connect should succeed");
        let (ours, _) = listener.accept().expect("accept should succeed");
        ours.set_nonblocking(true).expect("set_nonblocking should succeed");
        theirs.set_nonblocking(true).expect("set_nonblocking should succeed");
        self.reactor.welcome(&mut self.core, ours.into());
        // Wrapping the TCP socket in a `UnixStream` works, because reads and writes are the same system
        // calls.
        Wire(OwnedFd::from(theirs).into())
    }

    /// Runs the event loop until no work is pending.
    pub fn turn(&mut self) {
        self.step();
        while self.reactor.has_more(&self.core) {
            self.step();
        }
    }

    /// Runs one event-loop iteration.
    pub fn step(&mut self) {
        self.reactor.turn(&mut self.core, 0).expect("the event loop should not fail");
    }

    /// Terminates the long-running script, as on shutdown.
    pub fn end_script(&mut self) {
        self.reactor.end_script(&mut self.core, "ERR The script was ended");
        self.turn();
    }

    /// Runs many commands, one per line, and discards their replies.
    pub fn run_all(&mut self, wire: &mut Wire, lines: &str) {
        let lines: Vec<&str> = lines.lines().collect();
        for some in lines.chunks(16) {
            self.run(wire, &some.join("\n"));
        }
    }

    /// Blocks until an event arrives, then processes it.
    pub fn wait(&mut self) {
        let mut ready =
            [rustix::event::PollFd::from_borrowed_fd(self.reactor.fd(), rustix::event::PollFlags::IN)];
        rustix::event::poll(&mut ready, None).expect("poll should succeed");
        self.turn();
    }

    /// Runs commands, one per line, and returns the client's output.
    pub fn run(&mut self, wire: &mut Wire, lines: &str) -> String {
        wire.send(lines);
        self.turn();
        wire.received()
    }

    /// Runs the event loop until the client receives output, for at most ten seconds.
    pub fn wait_for(&mut self, wire: &mut Wire) -> String {
        let start = std::time::Instant::now();
        while start.elapsed() < Duration::from_secs(10) {
            self.wait();
            let received = wire.received();
            if !received.is_empty() {
                return received;
            }
        }
        String::new()
    }
}

impl Wire {
    /// Sends commands, one per line.
    pub fn send(&mut self, lines: &str) {
        for line in lines.lines() {
            self.send_bytes(format!("{line}\r\n").as_bytes());
        }
    }

    /// Sends raw bytes.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).expect("the socket buffer should have space");
    }

    /// Shuts down the write half of the connection.
    pub fn end(&mut self) {
        self.0.shutdown(Shutdown::Write).expect("shutdown should succeed");
    }

    /// Closes the connection with a reset, discarding unread input. The node gets an error.
    pub fn reset(self) {
        rustix::net::sockopt::set_socket_linger(&self.0, Some(Duration::ZERO))
            .expect("setting SO_LINGER should succeed");
    }

    /// Sends as much of `bytes` as the socket accepts and returns the count.
    pub fn send_some(&mut self, bytes: &[u8]) -> usize {
        self.0.write(bytes).unwrap_or(0)
    }

    /// Returns the socket, so that it can be passed to another node.
    pub fn into_socket(self) -> OwnedFd {
        self.0.into()
    }

    /// Returns the output received since the last call, followed by `<closed>` if the connection was closed.
    pub fn received(&mut self) -> String {
        String::from_utf8_lossy(&self.received_bytes()).into_owned()
    }

    /// Like `received`, but returns raw bytes.
    pub fn received_bytes(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        match self.0.read_to_end(&mut bytes) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            _ => bytes.extend_from_slice(b"<closed>"),
        }
        bytes
    }
}
