//! Tests the relay on real sockets, between clients and a fake primary.

use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixDatagram, UnixListener, UnixStream};
use std::thread;
use std::time::Duration;

use pycluster_relay::relay::Relay;

/// Timeout for every wait in these tests.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A relay that runs until the test process exits.
struct TestRelay {
    routes: UnixDatagram,
    port: u16,
}

impl TestRelay {
    fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let port = listener.local_addr().unwrap().port();
        Self::with_listener(listener.into(), port)
    }

    /// Starts a relay on the given listening socket.
    fn with_listener(listener: OwnedFd, port: u16) -> Self {
        let (test_end, peer_end) = UnixDatagram::pair().unwrap();
        peer_end.set_nonblocking(true).unwrap();
        thread::spawn(move || {
            let (control, listeners) = (OwnedFd::from(peer_end), [listener]);
            Relay::new(&control, &listeners).unwrap().run().unwrap();
        });
        Self { routes: test_end, port }
    }

    fn route_to(&self, primary: &FakePrimary) {
        self.send_route(&format!("away 127.0.0.1 {} {}", primary.0.local_addr().unwrap().port(), "token"));
    }

    fn send_route(&self, route: &str) {
        self.routes.send(format!("{} {route}\n", self.port).as_bytes()).unwrap();
    }

    fn connect(&self) -> TcpStream {
        with_timeouts(TcpStream::connect(("127.0.0.1", self.port)).unwrap())
    }
}

struct FakePrimary(TcpListener);

impl FakePrimary {
    fn new() -> Self {
        Self(TcpListener::bind("127.0.0.1:0").unwrap())
    }

    /// Accepts the next connection and reads the relay's handshake, without replying.
    fn accept_handshake(&self) -> TcpStream {
        let mut connection = with_timeouts(self.0.accept().unwrap().0);
        let expected =
            "*5\r\n$4\r\nAUTH\r\n$19\r\ninternal connection\r\n$5\r\nRELAY\r\n$1\r\n-\r\n$5\r\ntoken\r\n";
        assert_eq!(read_bytes(&mut connection, expected.len()), expected.as_bytes());
        connection
    }

    fn accept(&self) -> TcpStream {
        let mut connection = self.accept_handshake();
        connection.write_all(b"+OK\r\n").unwrap();
        connection
    }
}

fn with_timeouts(connection: TcpStream) -> TcpStream {
    connection.set_read_timeout(Some(TIMEOUT)).unwrap();
    connection.set_write_timeout(Some(TIMEOUT)).unwrap();
    connection
}

fn read_bytes(connection: &mut TcpStream, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    connection.read_exact(&mut bytes).unwrap();
    bytes
}

fn read_to_eof(connection: &mut TcpStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    connection.read_to_end(&mut bytes).unwrap();
    bytes
}

#[test]
fn data_and_eof_are_forwarded_in_both_directions() {
    let (relay, primary) = (TestRelay::new(), FakePrimary::new());
    relay.route_to(&primary);
    let mut client = relay.connect();
    client.write_all(b"PING\r\n").unwrap();
    let mut server = primary.accept();
    assert_eq!(read_bytes(&mut server, 6), b"PING\r\n");
    client.shutdown(Shutdown::Write).unwrap();
    assert_eq!(read_to_eof(&mut server), b"");
    // The server has read EOF, but can still reply.
    server.write_all(b"+PONG\r\n").unwrap();
    drop(server);
    assert_eq!(read_to_eof(&mut client), b"+PONG\r\n");
}

#[test]
fn unix_socket_is_routed_by_the_port_in_its_file_name() {
    let dir = std::env::temp_dir().join(format!("relay-{}", std::process::id()));
    fs::create_dir_all(&dir).unwrap();
    let path = dir.join("6379.sock");
    let listener = UnixListener::bind(&path).unwrap();
    listener.set_nonblocking(true).unwrap();
    let (relay, primary) = (TestRelay::with_listener(listener.into(), 6379), FakePrimary::new());
    relay.route_to(&primary);
    let mut client = UnixStream::connect(&path).unwrap();
    fs::remove_dir_all(&dir).unwrap();
    client.set_read_timeout(Some(TIMEOUT)).unwrap();
    client.write_all(b"PING\r\n").unwrap();
    let mut server = primary.accept();
    assert_eq!(read_bytes(&mut server, 6), b"PING\r\n");
    server.write_all(b"+PONG\r\n").unwrap();
    let mut answer = [0; 7];
    client.read_exact(&mut answer).unwrap();
    assert_eq!(&answer, b"+PONG\r\n");
}

#[test]
fn handshake_for_a_memcached_client_includes_its_port() {
    let (relay, primary) = (TestRelay::new(), FakePrimary::new());
    relay.send_route(&format!("away 127.0.0.1 {} token memcached", primary.0.local_addr().unwrap().port()));
    let mut client = relay.connect();
    client.write_all(b"version\r\n").unwrap();
    let mut server = with_timeouts(primary.0.accept().unwrap().0);
    let port = relay.port.to_string();
    let args = format!("$5\r\nRELAY\r\n$1\r\n-\r\n$5\r\ntoken\r\n${}\r\n{port}\r\n", port.len());
    let expected = format!("*6\r\n$4\r\nAUTH\r\n$19\r\ninternal connection\r\n{args}");
    assert_eq!(read_bytes(&mut server, expected.len()), expected.as_bytes());
    server.write_all(b"-ERR max number of clients reached\r\n").unwrap();
    assert_eq!(read_to_eof(&mut client), b"SERVER_ERROR ERR max number of clients reached\r\n");
}

#[test]
fn slow_reader_blocks_only_its_own_sender() {
    let (relay, primary) = (TestRelay::new(), FakePrimary::new());
    relay.route_to(&primary);
    let mut client = relay.connect();
    client.write_all(b"a").unwrap();
    let mut server = primary.accept();
    assert_eq!(read_bytes(&mut server, 1), b"a");
    // The kernel's socket buffers absorb a few megabytes, while the relay buffers almost nothing.
    let chunk = vec![7_u8; 1 << 20];
    server.set_nonblocking(true).unwrap();
    let mut sent = 0;
    let mut stuck = 0;
    while stuck < 20 {
        match server.write(&chunk) {
            Ok(count) => (sent, stuck) = (sent + count, 0),
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::WouldBlock);
                stuck += 1;
                // Other clients are still served.
                let mut other = relay.connect();
                other.write_all(b"b").unwrap();
                let mut peer_end = primary.accept();
                assert_eq!(read_bytes(&mut peer_end, 1), b"b");
                peer_end.write_all(b"c").unwrap();
                assert_eq!(read_bytes(&mut other, 1), b"c");
            }
        }
    }
    drop(server);
    let all = read_to_eof(&mut client);
    assert_eq!(all.len(), sent);
    assert!(all.iter().all(|byte| *byte == 7));
}

#[test]
fn connection_reset_is_forwarded() {
    let (relay, primary) = (TestRelay::new(), FakePrimary::new());
    relay.route_to(&primary);
    let mut client = relay.connect();
    client.write_all(b"ab").unwrap();
    let mut server = primary.accept();
    assert_eq!(read_bytes(&mut server, 1), b"a");
    // Closing with unread data resets the connection.
    drop(server);
    assert_eq!(client.read_exact(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[test]
fn reset_after_a_half_close_is_forwarded_as_eof() {
    let (relay, primary) = (TestRelay::new(), FakePrimary::new());
    relay.route_to(&primary);
    let mut client = relay.connect();
    client.write_all(b"request").unwrap();
    let mut server = primary.accept();
    client.shutdown(Shutdown::Write).unwrap();
    assert_eq!(read_to_eof(&mut server), b"request");
    server.write_all(b"reply").unwrap();
    assert_eq!(read_bytes(&mut client, 5), b"reply");
    pycluster_system::tcp_liveness::reset_on_close(&server);
    drop(server);
    assert_eq!(read_to_eof(&mut client), b"");
}

#[test]
fn client_connecting_during_failover_is_forwarded_to_the_new_primary() {
    let (relay, primary) = (TestRelay::new(), FakePrimary::new());
    relay.send_route("none");
    let mut client = relay.connect();
    client.write_all(b"PING\r\n").unwrap();
    relay.route_to(&primary);
    // The node is the primary, but has not learned that yet.
    primary.accept_handshake().write_all(b"-TRYAGAIN Another node serves the plain port\r\n").unwrap();
    // The relay also retries after an unexpected error.
    primary.accept_handshake().write_all(b"-WRONGPASS invalid username-password pair\r\n").unwrap();
    drop(primary.accept_handshake());
    let mut server = primary.accept();
    assert_eq!(read_bytes(&mut server, 6), b"PING\r\n");
    server.write_all(b"+PONG\r\n").unwrap();
    assert_eq!(read_bytes(&mut client, 7), b"+PONG\r\n");
}

#[test]
fn connections_are_reset_when_the_primary_changes() {
    let (relay, primaries) = (TestRelay::new(), [FakePrimary::new(), FakePrimary::new()]);
    relay.route_to(&primaries[0]);
    let mut client = relay.connect();
    client.write_all(b"a").unwrap();
    let mut old_connection = primaries[0].accept();
    assert_eq!(read_bytes(&mut old_connection, 1), b"a");
    // Simulate a lost host: only the route update can end the connection.
    relay.route_to(&primaries[1]);
    assert_eq!(client.read_exact(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
    let mut next = relay.connect();
    next.write_all(b"b").unwrap();
    assert_eq!(read_bytes(&mut primaries[1].accept(), 1), b"b");
}

#[test]
fn graceful_shutdown_forwards_replies_until_the_primary_closes() {
    let (relay, primary) = (TestRelay::new(), FakePrimary::new());
    relay.route_to(&primary);
    let mut client = relay.connect();
    client.write_all(b"a").unwrap();
    let mut server = primary.accept();
    assert_eq!(read_bytes(&mut server, 1), b"a");
    server.write_all(b"b").unwrap();
    assert_eq!(read_bytes(&mut client, 1), b"b");
    relay.routes.send(b"leave\n").unwrap();
    assert_eq!(read_to_eof(&mut server), b"");
    server.write_all(b"late").unwrap();
    drop(server);
    assert_eq!(read_to_eof(&mut client), b"late");
}

#[test]
fn handshake_error_from_the_primary_is_forwarded_to_the_client() {
    let (relay, primary) = (TestRelay::new(), FakePrimary::new());
    relay.route_to(&primary);
    let mut client = relay.connect();
    client.write_all(b"PING\r\n").unwrap();
    let error = b"-ERR max number of clients reached\r\n";
    primary.accept_handshake().write_all(error).unwrap();
    assert_eq!(read_to_eof(&mut client), error);
}
