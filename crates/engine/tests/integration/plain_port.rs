//! Tests a plain port whose listening socket is shared by two nodes: which node accepts clients, and how the
//! clients are drained.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use pycluster_engine::engine::Engine;
use pycluster_protocol::relay_token;
use pycluster_server::Identity;

/// Timeout for every wait in these tests.
const TIMEOUT: Duration = Duration::from_secs(20);

struct SharedPort {
    nodes: [Engine; 2],
    address: SocketAddr,
}

impl SharedPort {
    fn new() -> Self {
        let socket = TcpListener::bind("127.0.0.1:0").unwrap();
        socket.set_nonblocking(true).unwrap();
        let nodes = ["a", "b"].map(|digit| {
            let identity = Identity { node_id: digit.repeat(40), run_id: digit.repeat(40), cluster: false };
            let mut engine = Engine::new::<&str>(identity, []).unwrap();
            engine.hold_plain_port(socket.as_fd()).unwrap();
            engine
        });
        Self { nodes, address: socket.local_addr().unwrap() }
    }

    fn connect(&self, lines: &str) -> TcpStream {
        let mut client = TcpStream::connect(self.address).unwrap();
        client.set_nonblocking(true).unwrap();
        client.write_all(lines.as_bytes()).unwrap();
        client
    }

    /// Runs both nodes until the client has received `reply`.
    fn expect(&mut self, client: &mut TcpStream, reply: &str) {
        let (start, mut received) = (Instant::now(), vec![0; reply.len()]);
        let mut count = 0;
        while count < reply.len() {
            assert!(start.elapsed() < TIMEOUT, "{:?}", String::from_utf8_lossy(&received[..count]));
            self.serve();
            match client.read(&mut received[count..]) {
                Ok(0) => panic!(
                    "the connection was closed after {:?}",
                    String::from_utf8_lossy(&received[..count])
                ),
                Ok(length) => count += length,
                Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
            }
        }
        assert_eq!(String::from_utf8(received).unwrap(), reply);
    }

    fn serve(&mut self) {
        for node in &mut self.nodes {
            node.turn(0).unwrap();
        }
    }
}

/// Returns true if the connection was closed cleanly and no unread data remains.
fn is_closed(client: &mut TcpStream) -> bool {
    matches!(client.read(&mut [0]), Ok(0))
}

#[test]
fn client_connecting_during_failover_is_served_by_the_new_primary() {
    let mut port = SharedPort::new();
    let mut client = port.connect("PING\r\n");
    port.serve();
    assert!(client.read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock));
    port.nodes[1].open_plain_port().unwrap();
    port.expect(&mut client, "+PONG\r\n");
    assert_eq!(port.nodes.each_ref().map(Engine::plain_client_count), [0, 1]);
}

#[test]
fn draining_primary_answers_every_request_it_has_received() {
    let mut port = SharedPort::new();
    port.nodes[0].open_plain_port().unwrap();
    let mut waiting = port.connect("PING\r\nBLPOP none 0\r\nECHO a\r\n");
    let mut busy = port.connect("PING\r\n");
    let mut idle = port.connect("PING\r\n");
    for client in [&mut waiting, &mut busy, &mut idle] {
        port.expect(client, "+PONG\r\n");
    }
    port.nodes[0].drain_plain_port().unwrap();
    // The blocking command returns as if it had timed out, and the commands pipelined after it still run.
    port.expect(&mut waiting, "*-1\r\n$1\r\na\r\n");
    assert!(is_closed(&mut waiting));
    // A client that sends one command at a time is closed after its next reply.
    busy.write_all(b"SET k v\r\n").unwrap();
    port.expect(&mut busy, "+OK\r\n");
    assert!(is_closed(&mut busy));
    // The new primary opens the port while the old primary still has a client.
    port.nodes[1].open_plain_port().unwrap();
    let mut next = port.connect("DBSIZE\r\n");
    port.expect(&mut next, ":0\r\n");
    assert_eq!(port.nodes.each_ref().map(Engine::plain_client_count), [1, 1]);
    idle.write_all(b"GET k\r\nBLPOP none 0\r\nGET").unwrap();
    port.nodes[0].close_idle_plain_clients().unwrap();
    port.expect(&mut idle, "$1\r\nv\r\n*-1\r\n");
    assert_eq!(port.nodes[0].plain_client_count(), 0);
}

#[test]
fn draining_primary_finishes_a_long_pipeline_before_closing_the_client() {
    const GET_COUNT: usize = 8_000;
    let mut port = SharedPort::new();
    port.nodes[0].open_plain_port().unwrap();
    let mut client = port.connect("PING\r\n");
    port.expect(&mut client, "+PONG\r\n");
    port.nodes[0].drain_plain_port().unwrap();
    // This pipeline exceeds a client's time slice in one event-loop iteration.
    client.write_all(format!("{}BLPOP none 0\r\n", "GET k\r\n".repeat(GET_COUNT)).as_bytes()).unwrap();
    port.nodes[0].close_idle_plain_clients().unwrap();
    port.expect(&mut client, &format!("{}*-1\r\n", "$-1\r\n".repeat(GET_COUNT)));
}

#[test]
fn relayed_client_becomes_a_plain_port_client() {
    let mut port = SharedPort::new();
    let own_ports = port.nodes.each_mut().map(|node| {
        node.mark_cluster_member();
        node.set_secret(b"secret");
        node.listen("127.0.0.1", 0).unwrap()
    });
    let tokens = ["a", "b"].map(|digit| relay_token(b"secret", &digit.repeat(40)));
    let connect_relayed = |index: usize, token: &str| {
        let mut client = TcpStream::connect(("127.0.0.1", own_ports[index])).unwrap();
        client.set_nonblocking(true).unwrap();
        let args = ["AUTH", "internal connection", "RELAY", "10.0.0.1:5", token];
        let args = args.map(|arg| format!("${}\r\n{arg}\r\n", arg.len())).concat();
        client.write_all(format!("*5\r\n{args}CLIENT INFO\r\n").as_bytes()).unwrap();
        client
    };
    port.nodes[1].open_plain_port().unwrap();
    port.expect(
        &mut connect_relayed(1, &tokens[0]),
        "-TRYAGAIN the relay's token is not valid for this node\r\n",
    );
    port.expect(&mut connect_relayed(0, &tokens[0]), "-TRYAGAIN Another node serves the plain port\r\n");
    let mut client = connect_relayed(1, &tokens[1]);
    port.expect(&mut client, "+OK\r\n");
    let mut info = [0; 64];
    while client.peek(&mut info).is_err() {
        port.serve();
    }
    assert!(String::from_utf8_lossy(&info).contains("addr=10.0.0.1:5 "));
    assert_eq!(port.nodes[1].plain_client_count(), 1);
    port.nodes[1].drain_plain_port().unwrap();
    port.expect(&mut connect_relayed(1, &tokens[1]), "-TRYAGAIN Another node serves the plain port\r\n");
}

#[test]
fn open_transaction_completes_before_its_client_is_drained() {
    let mut port = SharedPort::new();
    port.nodes[0].open_plain_port().unwrap();
    let mut client = port.connect("MULTI\r\n");
    port.expect(&mut client, "+OK\r\n");
    port.nodes[0].drain_plain_port().unwrap();
    client.write_all(b"INCR k\r\n").unwrap();
    port.expect(&mut client, "+QUEUED\r\n");
    client.write_all(b"EXEC\r\n").unwrap();
    port.expect(&mut client, "*1\r\n:1\r\n");
    assert!(is_closed(&mut client));
}

#[test]
fn closing_the_plain_port_disconnects_the_remaining_clients() {
    let mut port = SharedPort::new();
    port.nodes[0].open_plain_port().unwrap();
    let mut client = port.connect("PING\r\n");
    port.expect(&mut client, "+PONG\r\n");
    port.nodes[0].close_plain_port().unwrap();
    port.serve();
    assert!(is_closed(&mut client));
}
