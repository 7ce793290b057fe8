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
const PATIENCE: Duration = Duration::from_secs(30);

/// A relay that runs until the test process exits.
struct Running {
    routes: UnixDatagram,
    port: u16,
}

impl Running {
    fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let port = listener.local_addr().unwrap().port();
        Self::at(listener.into(), port)
    }

    /// Starts a relay on the given listening socket.
    fn at(listener: OwnedFd, port: u16) -> Self {
        let (ours, theirs) = UnixDatagram::pair().unwrap();
        theirs.set_nonblocking(true).unwrap();
        thread::spawn(move || {
            let (control, listeners) = (OwnedFd::from(theirs), [listener]);
            Relay::new(&control, &listeners).unwrap().run().unwrap();
        });
        Self { routes: ours, port }
    }

    fn lead_to(&self, owner: &Owner) {
        self.say(&format!("away 127.0.0.1 {} {}", owner.0.local_addr().unwrap().port(), "token"));
    }

    fn say(&self, route: &str) {
        self.routes.send(format!("{} {route}\n", self.port).as_bytes()).unwrap();
    }

    fn connect(&self) -> TcpStream {
        patient(TcpStream::connect(("127.0.0.1", self.port)).unwrap())
    }
}

struct Owner(TcpListener);

impl Owner {
    fn new() -> Self {
        Self(TcpListener::bind("127.0.0.1:0").unwrap())
    }

    /// Accepts the next connection and reads the relay's handshake, without replying.
    fn greeted(&self) -> TcpStream {
        let mut connection = patient(self.0.accept().unwrap().0);
        let expected =
            "*5\r\n$4\r\nAUTH\r\n$19\r\ninternal connection\r\n$5\r\nRELAY\r\n$1\r\n-\r\n$5\r\ntoken\r\n";
        assert_eq!(received(&mut connection, expected.len()), expected.as_bytes());
        connection
    }

    fn accept(&self) -> TcpStream {
        let mut connection = self.greeted();
        connection.write_all(b"+OK\r\n").unwrap();
        connection
    }
}

fn patient(connection: TcpStream) -> TcpStream {
    connection.set_read_timeout(Some(PATIENCE)).unwrap();
    connection.set_write_timeout(Some(PATIENCE)).unwrap();
    connection
}

fn received(connection: &mut TcpStream, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    connection.read_exact(&mut bytes).unwrap();
    bytes
}

fn rest(connection: &mut TcpStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    connection.read_to_end(&mut bytes).unwrap();
    bytes
}

#[test]
fn data_and_eof_are_forwarded_in_both_directions() {
    let (relay, owner) = (Running::new(), Owner::new());
    relay.lead_to(&owner);
    let mut client = relay.connect();
    client.write_all(b"PING\r\n").unwrap();
    let mut server = owner.accept();
    assert_eq!(received(&mut server, 6), b"PING\r\n");
    client.shutdown(Shutdown::Write).unwrap();
    assert_eq!(rest(&mut server), b"");
    // The server has read EOF, but can still reply.
    server.write_all(b"+PONG\r\n").unwrap();
    drop(server);
    assert_eq!(rest(&mut client), b"+PONG\r\n");
}

#[test]
fn a_unix_socket_serves_the_port_in_its_name() {
    let folder = std::env::temp_dir().join(format!("relay-{}", std::process::id()));
    fs::create_dir_all(&folder).unwrap();
    let path = folder.join("6379.sock");
    let listener = UnixListener::bind(&path).unwrap();
    listener.set_nonblocking(true).unwrap();
    let (relay, owner) = (Running::at(listener.into(), 6379), Owner::new());
    relay.lead_to(&owner);
    let mut client = UnixStream::connect(&path).unwrap();
    fs::remove_dir_all(&folder).unwrap();
    client.set_read_timeout(Some(PATIENCE)).unwrap();
    client.write_all(b"PING\r\n").unwrap();
    let mut server = owner.accept();
    assert_eq!(received(&mut server, 6), b"PING\r\n");
    server.write_all(b"+PONG\r\n").unwrap();
    let mut answer = [0; 7];
    client.read_exact(&mut answer).unwrap();
    assert_eq!(&answer, b"+PONG\r\n");
}

#[test]
fn handshake_for_a_memcached_client_includes_its_port() {
    let (relay, owner) = (Running::new(), Owner::new());
    relay.say(&format!("away 127.0.0.1 {} token memcached", owner.0.local_addr().unwrap().port()));
    let mut client = relay.connect();
    client.write_all(b"version\r\n").unwrap();
    let mut server = patient(owner.0.accept().unwrap().0);
    let port = relay.port.to_string();
    let words = format!("$5\r\nRELAY\r\n$1\r\n-\r\n$5\r\ntoken\r\n${}\r\n{port}\r\n", port.len());
    let expected = format!("*6\r\n$4\r\nAUTH\r\n$19\r\ninternal connection\r\n{words}");
    assert_eq!(received(&mut server, expected.len()), expected.as_bytes());
    server.write_all(b"-ERR max number of clients reached\r\n").unwrap();
    assert_eq!(rest(&mut client), b"SERVER_ERROR ERR max number of clients reached\r\n");
}

#[test]
fn slow_reader_blocks_only_its_own_sender() {
    let (relay, owner) = (Running::new(), Owner::new());
    relay.lead_to(&owner);
    let mut client = relay.connect();
    client.write_all(b"a").unwrap();
    let mut server = owner.accept();
    assert_eq!(received(&mut server, 1), b"a");
    // The kernel's socket buffers absorb a few megabytes, while the relay buffers almost nothing.
    let piece = vec![7_u8; 1 << 20];
    server.set_nonblocking(true).unwrap();
    let mut sent = 0;
    let mut stuck = 0;
    while stuck < 20 {
        match server.write(&piece) {
            Ok(count) => (sent, stuck) = (sent + count, 0),
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::WouldBlock);
                stuck += 1;
                // Other clients are still served.
                let mut other = relay.connect();
                other.write_all(b"b").unwrap();
                let mut theirs = owner.accept();
                assert_eq!(received(&mut theirs, 1), b"b");
                theirs.write_all(b"c").unwrap();
                assert_eq!(received(&mut other, 1), b"c");
            }
        }
    }
    drop(server);
    let all = rest(&mut client);
    assert_eq!(all.len(), sent);
    assert!(all.iter().all(|byte| *byte == 7));
}

#[test]
fn connection_reset_is_forwarded() {
    let (relay, owner) = (Running::new(), Owner::new());
    relay.lead_to(&owner);
    let mut client = relay.connect();
    client.write_all(b"ab").unwrap();
    let mut server = owner.accept();
    assert_eq!(received(&mut server, 1), b"a");
    // Closing with unread data resets the connection.
    drop(server);
    assert_eq!(client.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[test]
fn client_connecting_without_a_primary_is_forwarded_to_the_next_one() {
    let (relay, owner) = (Running::new(), Owner::new());
    relay.say("none");
    let mut client = relay.connect();
    client.write_all(b"PING\r\n").unwrap();
    relay.lead_to(&owner);
    // The node is the primary, but has not learned that yet.
    owner.greeted().write_all(b"-TRYAGAIN Another node serves the plain port\r\n").unwrap();
    drop(owner.greeted());
    let mut server = owner.accept();
    assert_eq!(received(&mut server, 6), b"PING\r\n");
    server.write_all(b"+PONG\r\n").unwrap();
    assert_eq!(received(&mut client, 7), b"+PONG\r\n");
}

#[test]
fn connections_are_reset_when_the_primary_changes() {
    let (relay, owners) = (Running::new(), [Owner::new(), Owner::new()]);
    relay.lead_to(&owners[0]);
    let mut client = relay.connect();
    client.write_all(b"a").unwrap();
    let mut lost = owners[0].accept();
    assert_eq!(received(&mut lost, 1), b"a");
    // Simulate a lost host: only the route update can end the connection.
    relay.lead_to(&owners[1]);
    assert_eq!(client.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
    let mut next = relay.connect();
    next.write_all(b"b").unwrap();
    assert_eq!(received(&mut owners[1].accept(), 1), b"b");
}

#[test]
fn graceful_shutdown_closes_idle_connections_cleanly() {
    let (relay, owner) = (Running::new(), Owner::new());
    relay.lead_to(&owner);
    let mut client = relay.connect();
    client.write_all(b"a").unwrap();
    let mut server = owner.accept();
    assert_eq!(received(&mut server, 1), b"a");
    server.write_all(b"b").unwrap();
    assert_eq!(received(&mut client, 1), b"b");
    relay.routes.send(b"leave\n").unwrap();
    assert_eq!((rest(&mut client), rest(&mut server)), (Vec::new(), Vec::new()));
}

#[test]
fn handshake_error_from_the_primary_is_forwarded_to_the_client() {
    let (relay, owner) = (Running::new(), Owner::new());
    relay.lead_to(&owner);
    let mut client = relay.connect();
    client.write_all(b"PING\r\n").unwrap();
    let error = b"-ERR max number of clients reached\r\n";
    owner.greeted().write_all(error).unwrap();
    assert_eq!(rest(&mut client), error);
}
