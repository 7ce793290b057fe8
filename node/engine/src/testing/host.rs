//! Nodes with sockets.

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

/// A node with clients that are connected by sockets.
pub struct Host {
    pub core: Core,
    pub reactor: Reactor,
}

/// One of its clients.
pub struct Wire(UnixStream);

impl Host {
    /// A node alone.
    pub fn alone() -> Self {
        let reactor = Reactor::new(10).expect("an epoll instance");
        let mut core = Node::alone().core;
        core.server.images = Images::new(Some(reactor.waker()));
        core.server.migrations = Migrations::new(Some(reactor.waker()));
        Self { core, reactor }
    }

    /// A member of a cluster of which it serves the slots below `end`.
    pub fn member(end: u16) -> Self {
        let mut host = Self::alone();
        let images = std::mem::take(&mut host.core.server.images);
        host.core = Node::member().core;
        host.core.server.images = images;
        host.serve_slots_below(end);
        host
    }

    /// Serve the slots below `end` from now on; the others are at `there:2`.
    pub fn serve_slots_below(&mut self, end: u16) {
        let owners: Vec<u8> =
            (0..SLOT_COUNT).flat_map(|slot| u16::to_le_bytes(u16::from(slot >= end))).collect();
        let endpoints = vec![("here".to_owned(), 1), ("there".to_owned(), 2)];
        self.set_topology(Topology::new(&owners, endpoints, Some(0), false, None).expect("a topology"));
    }

    /// Hear who serves which slot.
    pub fn set_topology(&mut self, topology: Topology) {
        self.core.take_topology(topology);
        self.reactor.topology_changed(&mut self.core).expect("a turn");
    }

    /// What wakes the node.
    pub fn waker(&self) -> Arc<Waker> {
        self.reactor.waker()
    }

    /// Connect a client.
    pub fn connect(&mut self) -> Wire {
        let (ours, theirs) = UnixStream::pair().expect("a pair of sockets");
        ours.set_nonblocking(true).expect("a socket");
        theirs.set_nonblocking(true).expect("a socket");
        self.reactor.welcome(&mut self.core, ours.into());
        Wire(theirs)
    }

    /// Connect a client that speaks memcached's protocol to a database.
    pub fn connect_memcached(&mut self, db: usize) -> Wire {
        let wire = self.connect();
        let newest = self.core.server.clients.others_mut().max_by_key(|client| client.session.id);
        newest.expect("it has just come").speak_memcached(db);
        wire
    }

    /// The other end of a link on which other nodes are sent what they want.
    pub fn link_to(&mut self, name: &str) -> Wire {
        let (ours, theirs) = UnixStream::pair().expect("a pair of sockets");
        theirs.set_nonblocking(true).expect("a socket");
        self.reactor.send_on(&mut self.core, ours.into(), name).expect("a link");
        Wire(theirs)
    }

    /// The primary's end of a link on which it has answered PSYNC, and sent some bytes behind that.
    pub fn follow(&mut self, handshake: Handshake, received: &[u8]) -> Wire {
        let (ours, theirs) = UnixStream::pair().expect("a pair of sockets");
        theirs.set_nonblocking(true).expect("a socket");
        self.core.set_primary("there", 1);
        let result = self.reactor.follow(&mut self.core, ours.into(), Transport::Clear, handshake, received);
        result.expect("a link");
        Wire(theirs)
    }

    /// The other end of a link on which a node sends.
    pub fn link_from(&mut self) -> Wire {
        let (ours, theirs) = UnixStream::pair().expect("a pair of sockets");
        theirs.set_nonblocking(true).expect("a socket");
        self.reactor.receive_on(ours.into()).expect("a link");
        Wire(theirs)
    }

    /// Forget another node.
    pub fn forget_peer(&mut self, node_id: &str) {
        self.reactor.forget_peer(&mut self.core, node_id);
    }

    /// Connect a client over TCP, which tells of a peer that has gone in other ways.
    pub fn connect_over_tcp(&mut self) -> Wire {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let theirs = TcpStream::connect(listener.local_addr().expect("an address")).expect("a connection");
        let (ours, _) = listener.accept().expect("a connection");
        ours.set_nonblocking(true).expect("a socket");
        theirs.set_nonblocking(true).expect("a socket");
        self.reactor.welcome(&mut self.core, ours.into());
        // It is read from and written to alike.
        Wire(OwnedFd::from(theirs).into())
    }

    /// Serve what clients have sent, however many portions that is done in.
    pub fn turn(&mut self) {
        self.step();
        while self.reactor.has_more(&self.core) {
            self.step();
        }
    }

    /// Serve one portion of what clients have sent.
    pub fn step(&mut self) {
        self.reactor.turn(&mut self.core, 0).expect("a turn");
    }

    /// End the script that has run for long, as when the node ends.
    pub fn end_script(&mut self) {
        self.reactor.end_script(&mut self.core, "ERR The script was ended");
        self.turn();
    }

    /// Run many commands of a client, one a line, without a look at their replies.
    pub fn run_all(&mut self, wire: &mut Wire, lines: &str) {
        let lines: Vec<&str> = lines.lines().collect();
        for some in lines.chunks(16) {
            self.run(wire, &some.join("\n"));
        }
    }

    /// Wait for something to do, and do it.
    pub fn wait(&mut self) {
        let mut ready =
            [rustix::event::PollFd::from_borrowed_fd(self.reactor.fd(), rustix::event::PollFlags::IN)];
        rustix::event::poll(&mut ready, None).expect("the timer ticks");
        self.turn();
    }

    /// Run a client's commands, one a line; what it has received after that.
    pub fn run(&mut self, wire: &mut Wire, lines: &str) -> String {
        wire.send(lines);
        self.turn();
        wire.received()
    }

    /// Serve until this client has received something, for ten seconds at most.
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
    /// Send commands, one a line.
    pub fn send(&mut self, lines: &str) {
        for line in lines.lines() {
            self.send_bytes(format!("{line}\r\n").as_bytes());
        }
    }

    /// Send bytes as they are.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).expect("room in the socket");
    }

    /// Send no more.
    pub fn end(&mut self) {
        self.0.shutdown(Shutdown::Write).expect("a connection");
    }

    /// Hang up without taking what has been received: the other side gets an error.
    pub fn reset(self) {
        rustix::net::sockopt::set_socket_linger(&self.0, Some(Duration::ZERO)).expect("a socket");
    }

    /// Send as much of `bytes` as there is room for; how much that was.
    pub fn send_some(&mut self, bytes: &[u8]) -> usize {
        self.0.write(bytes).unwrap_or(0)
    }

    /// The connection, for another node.
    pub fn into_socket(self) -> OwnedFd {
        self.0.into()
    }

    /// What has been received and not been looked at yet; ends with `<closed>` if the connection has ended.
    pub fn received(&mut self) -> String {
        String::from_utf8_lossy(&self.received_bytes()).into_owned()
    }

    /// The same as it came.
    pub fn received_bytes(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        match self.0.read_to_end(&mut bytes) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            _ => bytes.extend_from_slice(b"<closed>"),
        }
        bytes
    }
}
