//! Connection lifecycle tests: an engine driven by the test thread, with clients on real sockets.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

use pycluster_engine::engine::Engine;
use pycluster_server::Identity;

/// Timeout for every wait in these tests.
const TIMEOUT: Duration = Duration::from_secs(20);

struct Node {
    engine: Engine,
    port: u16,
}

impl Node {
    fn new(settings: &[(&str, &str)]) -> Self {
        let identity = Identity { node_id: "a".repeat(40), run_id: "b".repeat(40), cluster: false };
        let mut engine = Engine::new(identity, settings.iter().copied()).unwrap();
        let port = engine.listen("127.0.0.1", 0).unwrap();
        Self { engine, port }
    }

    fn connect(&self) -> TcpStream {
        let client = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        client.set_nonblocking(true).unwrap();
        client
    }

    fn serve(&mut self) {
        self.engine.turn(0).unwrap();
    }

    /// Runs the engine until the client has received `count` bytes or is closed. Returns the received text.
    fn receive(&mut self, client: &mut TcpStream, count: usize) -> String {
        let start = Instant::now();
        let mut received = Vec::new();
        while received.len() < count {
            assert!(start.elapsed() < TIMEOUT, "received only {:?}", String::from_utf8_lossy(&received));
            self.serve();
            let mut chunk = [0; 4096];
            let max_len = chunk.len().min(count - received.len());
            match client.read(&mut chunk[..max_len]) {
                Ok(0) => break,
                Ok(length) => received.extend_from_slice(&chunk[..length]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) if error.kind() == ErrorKind::ConnectionReset => break,
                Err(error) => panic!("{error}"),
            }
        }
        String::from_utf8(received).unwrap()
    }

    /// Sends `lines`, reads as many bytes as `reply` has, and compares them.
    fn expect(&mut self, client: &mut TcpStream, lines: &str, reply: &str) {
        client.write_all(lines.as_bytes()).unwrap();
        assert_eq!(self.receive(client, reply.len()), reply, "{lines:?}");
    }

    fn expect_closed(&mut self, client: &mut TcpStream) {
        assert_eq!(self.receive(client, usize::MAX), "");
    }

    fn client_count(&mut self) -> usize {
        self.engine.core_mut().server.clients.len()
    }
}

#[test]
fn client_kill_closes_other_clients_and_the_caller_after_its_reply() {
    let mut node = Node::new(&[]);
    let (mut killer, mut victim) = (node.connect(), node.connect());
    node.expect(&mut killer, "CLIENT ID\r\n", ":1\r\n");
    node.expect(&mut victim, "CLIENT ID\r\n", ":2\r\n");
    node.expect(&mut killer, "CLIENT KILL ID 2\r\n", ":1\r\n");
    node.expect_closed(&mut victim);
    node.expect(&mut killer, "CLIENT KILL ID 1 SKIPME no\r\nPING\r\n", ":1\r\n");
    node.expect_closed(&mut killer);
    assert_eq!(node.client_count(), 0);
}

#[test]
fn mass_disconnect_is_interleaved_with_other_clients_requests() {
    let mut node = Node::new(&[]);
    let mut other = node.connect();
    node.expect(&mut other, "PING\r\n", "+PONG\r\n");
    let mut waiting: Vec<_> = (0..200).map(|_| node.connect()).collect();
    for client in &mut waiting {
        client.write_all(b"BLPOP k 0\r\n").unwrap();
    }
    while node.engine.core_mut().server.waiting.blocking.clients_len() < 200 {
        node.serve();
    }
    drop(waiting);
    node.serve();
    assert!(node.client_count() > 100, "only {} clients remain after one iteration", node.client_count());
    // No disconnected client may pop the element.
    node.expect(&mut other, "RPUSH k v\r\nLLEN k\r\n", ":1\r\n:1\r\n");
    while node.client_count() > 1 {
        node.serve();
    }
    assert_eq!(node.engine.core_mut().server.waiting.blocking.clients_len(), 0);
}

#[test]
fn a_killed_client_runs_no_more_commands() {
    let mut node = Node::new(&[]);
    let (mut killer, mut victim) = (node.connect(), node.connect());
    node.expect(&mut killer, "PING\r\n", "+PONG\r\n");
    node.expect(&mut victim, "PING\r\n", "+PONG\r\n");
    // Drain the kernel's ready list first, so that the next poll reports both clients in order, the killer
    // first.
    node.serve();
    killer.write_all(b"CLIENT KILL ID 2\r\n").unwrap();
    victim.write_all(b"SET k v\r\n").unwrap();
    node.expect_closed(&mut victim);
    node.expect(&mut killer, "EXISTS k\r\n", ":1\r\n:0\r\n");
}

#[test]
fn other_clients_are_served_between_slow_pipelined_commands() {
    let mut node = Node::new(&[]);
    let (mut busy, mut other) = (node.connect(), node.connect());
    // Each BITCOUNT scans 50 MB.
    node.expect(&mut busy, "SETBIT k 400000000 1\r\n", ":0\r\n");
    busy.write_all(&b"BITCOUNT k\r\n".repeat(8)).unwrap();
    other.write_all(b"PING\r\n").unwrap();
    assert_eq!(node.receive(&mut other, 7), "+PONG\r\n");
    let mut received = [0; 32];
    assert_eq!(
        busy.read(&mut received).unwrap(),
        4,
        "only one command should run before other clients are served"
    );
    assert_eq!(node.receive(&mut busy, 28), ":1\r\n".repeat(7));
}

#[test]
fn unpause_wakes_paused_clients_immediately_and_in_order() {
    // With one timer tick per second, a quick wakeup cannot come from the timer.
    let mut node = Node::new(&[("hz", "1")]);
    let (mut pauser, mut paused) = (node.connect(), node.connect());
    node.expect(&mut pauser, "CLIENT PAUSE 100000 WRITE\r\n", "+OK\r\n");
    node.expect(&mut paused, "PING\r\nSET k 1\r\nAPPEND k 2\r\nGET k\r\n", "+PONG\r\n");
    node.expect(&mut pauser, "EXISTS k\r\n", ":0\r\n");
    let start = Instant::now();
    node.expect(&mut pauser, "CLIENT UNPAUSE\r\n", "+OK\r\n");
    assert_eq!(node.receive(&mut paused, 17), "+OK\r\n:2\r\n$2\r\n12\r\n");
    assert!(start.elapsed() < Duration::from_millis(500));
}

#[test]
fn client_pause_expires_after_its_timeout() {
    let mut node = Node::new(&[]);
    let (mut pauser, mut paused) = (node.connect(), node.connect());
    let start = Instant::now();
    node.expect(&mut pauser, "CLIENT PAUSE 50 ALL\r\n", "+OK\r\n");
    node.expect(&mut paused, "PING\r\n", "+PONG\r\n");
    assert!(start.elapsed() >= Duration::from_millis(49));
}

#[test]
fn client_beyond_maxclients_gets_an_error() {
    let mut node = Node::new(&[("maxclients", "1")]);
    let mut first = node.connect();
    node.expect(&mut first, "PING\r\n", "+PONG\r\n");
    let mut second = node.connect();
    assert_eq!(node.receive(&mut second, usize::MAX), "-ERR max number of clients reached\r\n");
    node.expect(&mut first, "QUIT\r\n", "+OK\r\n");
    node.expect_closed(&mut first);
    let mut third = node.connect();
    node.expect(&mut third, "PING\r\n", "+PONG\r\n");
}

#[test]
fn idle_timeout_closes_normal_clients_but_not_monitors() {
    let mut node = Node::new(&[("timeout", "1"), ("hz", "100")]);
    let (mut idle, mut monitor) = (node.connect(), node.connect());
    node.expect(&mut monitor, "MONITOR\r\n", "+OK\r\n");
    node.expect_closed(&mut idle);
    node.expect(&mut monitor, "CLIENT ID\r\n", ":2\r\n+");
}

#[test]
fn monitor_that_never_reads_is_disconnected_without_affecting_other_clients() {
    let mut node = Node::new(&[("client-output-buffer-limit", "pubsub 1mb 0 0")]);
    let (mut monitor, mut other) = (node.connect(), node.connect());
    node.expect(&mut monitor, "MONITOR\r\n", "+OK\r\n");
    let request = format!("ECHO {}\r\n", "x".repeat(60_000));
    let start = Instant::now();
    while node.client_count() == 2 {
        assert!(start.elapsed() < TIMEOUT);
        other.write_all(request.as_bytes()).unwrap();
        node.receive(&mut other, 60_010);
    }
    assert_eq!(node.engine.core_mut().server.monitoring.stats.output_buffer_limit_disconnections, 1);
    node.expect(&mut other, "PING\r\n", "+PONG\r\n");
    assert!(node.engine.core_mut().server.monitoring.monitors.is_empty());
}

#[test]
fn client_over_the_hard_output_buffer_limit_is_closed() {
    let settings = [("client-output-buffer-limit", "normal 4mb 0 0"), ("client-output-pause-bytes", "1gb")];
    let mut node = Node::new(&settings);
    let (mut greedy, mut other) = (node.connect(), node.connect());
    node.expect(&mut other, &format!("SET k {}\r\n", "x".repeat(60_000)), "+OK\r\n");
    let start = Instant::now();
    while node.client_count() == 2 {
        assert!(start.elapsed() < TIMEOUT);
        // The client never reads, so its socket eventually fills in both directions.
        let _ = greedy.write(b"GET k\r\n");
        node.serve();
    }
    node.expect(&mut other, "PING\r\n", "+PONG\r\n");
}

#[test]
fn requirepass_makes_new_clients_authenticate() {
    let mut node = Node::new(&[("requirepass", "secret")]);
    let mut client = node.connect();
    node.expect(&mut client, "PING\r\n", "-NOAUTH Authentication required.\r\n");
    node.expect(&mut client, "AUTH secret\r\nPING\r\n", "+OK\r\n+PONG\r\n");
}

#[test]
fn large_value_received_while_the_client_is_blocked_stays_in_order() {
    let value: String = (0..8_000).map(|number| format!("{number:05}")).collect();
    // Try every possible number of event-loop iterations before the rest of the value arrives.
    for turns in 1..5 {
        let mut node = Node::new(&[]);
        let (mut client, mut other) = (node.connect(), node.connect());
        client.set_nodelay(true).unwrap();
        let head = format!("BLPOP list 0\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$40000\r\n{}", &value[..20_000]);
        for chunk in [head.as_str(), &value[20_000..21_000]] {
            client.write_all(chunk.as_bytes()).unwrap();
            (0..5).for_each(|_| node.serve());
        }
        other.write_all(b"RPUSH list x\r\n").unwrap();
        (0..turns).for_each(|_| node.serve());
        let rest = format!("{}\r\nGET k\r\n", &value[21_000..]);
        let expected = format!("*2\r\n$4\r\nlist\r\n$1\r\nx\r\n+OK\r\n$40000\r\n{value}\r\n");
        client.write_all(rest.as_bytes()).unwrap();
        assert!(node.receive(&mut client, expected.len()) == expected, "after {turns} iterations");
    }
}
