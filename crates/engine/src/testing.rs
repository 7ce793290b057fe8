//! Test nodes with a reactor and real sockets.

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use pycluster_commands::testing::Node;
use pycluster_resp::slot::SLOT_COUNT;
use pycluster_server::Core;
use pycluster_server::cluster::migration::Migrations;
use pycluster_server::cluster::ownership::Topology;
use pycluster_server::persistence::snapshot::Snapshots;
use pycluster_server::replication::Handshake;
use pycluster_system::waker::Waker;
use pycluster_tls::Transport;

use crate::reactor::Reactor;

/// A test node whose clients are connected over sockets.
pub(crate) struct TestServer {
    pub core: Core,
    pub reactor: Reactor,
}

/// The test's end of a connection to a [`TestServer`].
pub(crate) struct TestClient(UnixStream);

impl TestServer {
    /// Creates a standalone node.
    pub(crate) fn standalone() -> Self {
        let reactor = Reactor::new(10).expect("creating the reactor should succeed");
        let mut core = Node::standalone().core;
        core.server.persistence.snapshots = Snapshots::new(Some(reactor.waker()));
        core.server.ownership.migrations = Migrations::new(Some(reactor.waker()));
        Self { core, reactor }
    }

    /// Creates a cluster node that serves the slots below `end`.
    pub(crate) fn cluster_member(end: u16) -> Self {
        let mut host = Self::standalone();
        let snapshots = std::mem::take(&mut host.core.server.persistence.snapshots);
        host.core = Node::cluster_member().core;
        host.core.server.persistence.snapshots = snapshots;
        host.serve_slots_below(end);
        host
    }

    /// Makes the node serve the slots below `end`. The remaining slots belong to `there:2`.
    pub(crate) fn serve_slots_below(&mut self, end: u16) {
        let owners: Vec<u8> =
            (0..SLOT_COUNT).flat_map(|slot| u16::to_le_bytes(u16::from(slot >= end))).collect();
        let endpoints = vec![("here".to_owned(), 1), ("there".to_owned(), 2)];
        self.set_topology(
            Topology::new(&owners, endpoints, Some(0), false, None).expect("the topology should be valid"),
        );
    }

    /// Applies a new slot topology.
    pub(crate) fn set_topology(&mut self, topology: Topology) {
        self.core.set_topology(topology);
        self.reactor.on_topology_changed(&mut self.core).expect("applying the topology should succeed");
    }

    /// Returns the reactor's waker.
    pub(crate) fn waker(&self) -> Arc<Waker> {
        self.reactor.waker()
    }

    /// Connects a client.
    pub(crate) fn connect(&mut self) -> TestClient {
        let (server_end, peer_end) = UnixStream::pair().expect("socketpair should succeed");
        server_end.set_nonblocking(true).expect("set_nonblocking should succeed");
        peer_end.set_nonblocking(true).expect("set_nonblocking should succeed");
        self.reactor.register_client(&mut self.core, server_end.into());
        TestClient(peer_end)
    }

    /// Connects a memcached client to database `db`.
    pub(crate) fn connect_memcached(&mut self, db: usize) -> TestClient {
        let wire = self.connect();
        let newest = self.core.server.clients.others_mut().max_by_key(|client| client.session.id);
        newest.expect("a client has just connected").use_memcached(db);
        wire
    }

    /// Opens an outgoing pub/sub link and returns its remote end.
    pub(crate) fn open_outgoing_link(&mut self, name: &str) -> TestClient {
        let (server_end, peer_end) = UnixStream::pair().expect("socketpair should succeed");
        peer_end.set_nonblocking(true).expect("set_nonblocking should succeed");
        self.reactor
            .add_outgoing_link(&mut self.core, server_end.into(), name)
            .expect("registering the link should succeed");
        TestClient(peer_end)
    }

    /// Attaches the node to a primary that has answered PSYNC and then sent `received`. Returns the primary's
    /// end of the link.
    pub(crate) fn attach_primary(&mut self, handshake: Handshake, received: &[u8]) -> TestClient {
        let (server_end, peer_end) = UnixStream::pair().expect("socketpair should succeed");
        peer_end.set_nonblocking(true).expect("set_nonblocking should succeed");
        self.core.set_primary("there", 1);
        let result = self.reactor.attach_primary_link(
            &mut self.core,
            server_end.into(),
            Transport::Plaintext,
            handshake,
            received,
        );
        result.expect("registering the link should succeed");
        TestClient(peer_end)
    }

    /// Opens an incoming pub/sub link and returns its remote end.
    pub(crate) fn open_incoming_link(&mut self) -> TestClient {
        let (server_end, peer_end) = UnixStream::pair().expect("socketpair should succeed");
        peer_end.set_nonblocking(true).expect("set_nonblocking should succeed");
        self.reactor.add_incoming_link(server_end.into()).expect("registering the link should succeed");
        TestClient(peer_end)
    }

    /// Forgets a peer node.
    pub(crate) fn forget_peer(&mut self, node_id: &str) {
        self.reactor.remove_peer(&mut self.core, node_id);
    }

    /// Connects a client over TCP, which reports a closed peer differently from a Unix socket.
    pub(crate) fn connect_over_tcp(&mut self) -> TestClient {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bind should succeed");
        let peer_end = TcpStream::connect(listener.local_addr().expect("the listener has an address"))
            .expect("connect should succeed");
        let (server_end, _) = listener.accept().expect("accept should succeed");
        server_end.set_nonblocking(true).expect("set_nonblocking should succeed");
        peer_end.set_nonblocking(true).expect("set_nonblocking should succeed");
        self.reactor.register_client(&mut self.core, server_end.into());
        // Wrapping the TCP socket in a `UnixStream` works, because reads and writes are the same system
        // calls.
        TestClient(OwnedFd::from(peer_end).into())
    }

    /// Runs the event loop until no work is pending.
    pub(crate) fn run_until_idle(&mut self) {
        self.step();
        while self.reactor.has_pending_work(&self.core) {
            self.step();
        }
    }

    /// Runs one event-loop iteration.
    pub(crate) fn step(&mut self) {
        self.reactor.turn(&mut self.core, 0).expect("the event loop should not fail");
    }

    /// Terminates the long-running script, as on shutdown.
    pub(crate) fn terminate_script(&mut self) {
        self.reactor.abort_script(&mut self.core, "ERR The script was ended");
        self.run_until_idle();
    }

    /// Runs many commands, one per line, and discards their replies.
    pub(crate) fn run_all(&mut self, client: &mut TestClient, lines: &str) {
        let lines: Vec<&str> = lines.lines().collect();
        for batch in lines.chunks(16) {
            self.run(client, &batch.join("\n"));
        }
    }

    /// Blocks until an event arrives, then processes it.
    pub(crate) fn wait(&mut self) {
        let mut ready =
            [rustix::event::PollFd::from_borrowed_fd(self.reactor.fd(), rustix::event::PollFlags::IN)];
        rustix::event::poll(&mut ready, None).expect("poll should succeed");
        self.run_until_idle();
    }

    /// Runs commands, one per line, and returns the client's output.
    pub(crate) fn run(&mut self, client: &mut TestClient, lines: &str) -> String {
        client.send(lines);
        self.run_until_idle();
        client.received()
    }

    /// Runs the event loop until the client receives output, for at most ten seconds.
    pub(crate) fn wait_for_output(&mut self, client: &mut TestClient) -> String {
        let start = std::time::Instant::now();
        while start.elapsed() < Duration::from_secs(10) {
            self.wait();
            let received = client.received();
            if !received.is_empty() {
                return received;
            }
        }
        String::new()
    }
}

impl TestClient {
    /// Sends commands, one per line.
    pub(crate) fn send(&mut self, lines: &str) {
        for line in lines.lines() {
            self.send_bytes(format!("{line}\r\n").as_bytes());
        }
    }

    /// Sends raw bytes.
    pub(crate) fn send_bytes(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).expect("the socket buffer should have space");
    }

    /// Shuts down the write half of the connection.
    pub(crate) fn shutdown_write(&mut self) {
        self.0.shutdown(Shutdown::Write).expect("shutdown should succeed");
    }

    /// Closes the connection with a reset, discarding unread input. The node gets an error.
    pub(crate) fn reset(self) {
        rustix::net::sockopt::set_socket_linger(&self.0, Some(Duration::ZERO))
            .expect("setting SO_LINGER should succeed");
    }

    /// Sends as much of `bytes` as the socket accepts and returns the count.
    pub(crate) fn send_some(&mut self, bytes: &[u8]) -> usize {
        self.0.write(bytes).unwrap_or(0)
    }

    /// Returns the socket, so that it can be passed to another node.
    pub(crate) fn into_socket(self) -> OwnedFd {
        self.0.into()
    }

    /// Returns the output received since the last call, followed by `<closed>` if the connection was closed.
    pub(crate) fn received(&mut self) -> String {
        String::from_utf8_lossy(&self.received_bytes()).into_owned()
    }

    /// Like `received`, but returns raw bytes.
    pub(crate) fn received_bytes(&mut self) -> Vec<u8> {
        let mut bytes = Vec::new();
        match self.0.read_to_end(&mut bytes) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            _ => bytes.extend_from_slice(b"<closed>"),
        }
        bytes
    }
}
