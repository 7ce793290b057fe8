//! Tests that received commands are executed regardless of what the client does afterwards.

use std::time::Instant;

use pycluster_commands::registry;
use pycluster_protocol::SubscriptionKind;
use pycluster_system::clock::{Now, ticks_to_us};

use crate::testing::{TestClient, TestServer};

/// More commands than fit into one read or one time slice.
const COMMAND_COUNT: usize = 30_000;

/// Connects over a Unix socket and over TCP, which report a closed peer differently.
const CONNECT_FUNCTIONS: [fn(&mut TestServer) -> TestClient; 2] =
    [TestServer::connect, TestServer::connect_over_tcp];

/// Sends all of `bytes`, running the server whenever the socket is full.
fn send_all(host: &mut TestServer, wire: &mut TestClient, bytes: &[u8]) {
    let (start, mut sent) = (Instant::now(), 0);
    while sent < bytes.len() {
        assert!(start.elapsed().as_secs() < 20, "the node stopped reading after {sent} bytes");
        let more = wire.send_some(&bytes[sent..]);
        sent += more;
        if more == 0 {
            host.step();
        }
    }
}

/// Runs the server until the connection closes, and returns everything that the client received.
fn receive_to_end(host: &mut TestServer, wire: &mut TestClient) -> String {
    receive_until(host, wire, "<closed>")
}

fn receive_until(host: &mut TestServer, wire: &mut TestClient, end: &str) -> String {
    let (start, mut received) = (Instant::now(), String::new());
    while !received.ends_with(end) {
        assert!(start.elapsed().as_secs() < 20, "no {end:?} after {} bytes", received.len());
        host.wait();
        received += &wire.received();
    }
    received
}

fn wait_for_client_count(host: &mut TestServer, left: usize) {
    let start = Instant::now();
    while host.core.server.clients.len() > left {
        assert!(start.elapsed().as_secs() < 20);
        host.wait();
    }
}

#[test]
fn commands_sent_before_half_close_are_executed_and_answered() {
    let mut host = TestServer::standalone();
    for connect in CONNECT_FUNCTIONS {
        let mut wire = connect(&mut host);
        let mut last = host.connect();
        host.run(&mut last, "SET n 0");
        send_all(&mut host, &mut wire, &b"INCR n\r\n".repeat(COMMAND_COUNT));
        wire.shutdown_write();
        let received = receive_to_end(&mut host, &mut wire);
        assert!(
            received.starts_with(":1\r\n:2\r\n")
                && received.ends_with(&format!(":{COMMAND_COUNT}\r\n<closed>"))
        );
        assert_eq!(host.run(&mut last, "GET n"), format!("$5\r\n{COMMAND_COUNT}\r\n"));
    }
}

#[test]
fn commands_sent_before_close_are_executed() {
    let mut host = TestServer::standalone();
    // A TCP client that closes with unread replies discards its own unsent data, so TCP is tested only with
    // replies off.
    for (connect, silent) in
        [(CONNECT_FUNCTIONS[0], false), (CONNECT_FUNCTIONS[0], true), (CONNECT_FUNCTIONS[1], true)]
    {
        let mut wire = connect(&mut host);
        let mut last = host.connect();
        host.run(&mut last, "SET n 0");
        if silent {
            wire.send("CLIENT REPLY OFF");
        }
        send_all(&mut host, &mut wire, &b"INCR n\r\n".repeat(COMMAND_COUNT));
        drop(wire);
        wait_for_client_count(&mut host, 1);
        assert_eq!(host.run(&mut last, "GET n"), format!("$5\r\n{COMMAND_COUNT}\r\n"));
    }
}

#[test]
fn blocked_client_that_disconnects_has_no_further_effect() {
    let mut host = TestServer::standalone();
    let mut other = host.connect();
    for command in ["BLPOP k 0", "XREAD BLOCK 0 STREAMS s $", "WAIT 1 0", "BLMOVE k to LEFT LEFT 0"] {
        for ends in [true, false] {
            for connect in CONNECT_FUNCTIONS {
                let mut wire = connect(&mut host);
                wire.send(&format!("SET n 1\n{command}\nSET n 2"));
                if ends {
                    wire.shutdown_write();
                    assert_eq!(receive_to_end(&mut host, &mut wire), "+OK\r\n<closed>", "{command}");
                } else {
                    host.run_until_idle();
                    drop(wire);
                }
                wait_for_client_count(&mut host, 1);
                let length = host.run(&mut other, "RPUSH k v\nDEL k\nXADD s * f v\nGET n");
                assert!(length.starts_with(":1\r\n:1\r\n") && length.ends_with("$1\r\n1\r\n"), "{length}");
            }
        }
    }
    assert_eq!(
        (host.core.server.waiting.blocking.keys_len(), host.core.server.replication.waits.len()),
        (0, 0)
    );
}

#[test]
fn deferred_reply_reaches_a_half_closed_client() {
    let mut host = TestServer::standalone();
    for connect in CONNECT_FUNCTIONS {
        let mut wire = connect(&mut host);
        host.core.server.config.replication.ack_timeout_ms = 5;
        wire.send("CLIENT CONSISTENCY ACKNOWLEDGED 1\nSET k v\nCLIENT PAUSE 5 ALL\nPING");
        wire.shutdown_write();
        let received = receive_to_end(&mut host, &mut wire);
        assert!(
            received.starts_with("+OK\r\n-NOACK ") && received.ends_with("+OK\r\n+PONG\r\n<closed>"),
            "{received}"
        );
    }
}

#[test]
fn half_closed_subscriber_gets_its_confirmation_and_is_closed() {
    let mut host = TestServer::standalone();
    let mut other = host.connect();
    for connect in CONNECT_FUNCTIONS {
        let mut wire = connect(&mut host);
        wire.send("SUBSCRIBE a");
        wire.shutdown_write();
        let received = receive_to_end(&mut host, &mut wire);
        assert_eq!(received, "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n<closed>");
        assert_eq!(host.run(&mut other, "PUBLISH a x"), ":0\r\n");
    }
}

#[test]
fn client_can_send_an_entire_pipeline_before_reading_replies() {
    let mut host = TestServer::standalone();
    host.core.server.config.client_output_pause_bytes = 100_000;
    for connect in CONNECT_FUNCTIONS {
        let mut wire = connect(&mut host);
        let value = "x".repeat(5_000);
        host.run(&mut wire, &format!("SET k {value}"));
        let count = 10_000;
        send_all(&mut host, &mut wire, &b"GET k\r\nECHO and-so-on\r\n".repeat(count));
        let client = host.core.server.clients.others().last().unwrap();
        assert!(client.reply.queue.len() < 200_000, "{} bytes", client.reply.queue.len());
        wire.shutdown_write();
        let received = receive_to_end(&mut host, &mut wire);
        let each = format!("$5000\r\n{value}\r\n$9\r\nand-so-on\r\n");
        assert_eq!(received.len(), each.len() * count + "<closed>".len());
        assert!(received.ends_with(&format!("{each}<closed>")));
    }
}

#[test]
fn blocked_client_can_keep_sending_up_to_the_query_buffer_limit() {
    let mut host = TestServer::standalone();
    host.core.server.config.client_query_buffer_limit = 3_000_000;
    let mut other = host.connect();
    for connect in CONNECT_FUNCTIONS {
        let mut wire = connect(&mut host);
        wire.send("BLPOP k 0");
        send_all(&mut host, &mut wire, &b"INCR n\r\n".repeat(100_000));
        host.run(&mut other, "DEL n\nRPUSH k v");
        receive_until(&mut host, &mut wire, ":100000\r\n");
        wire.send("BLPOP k 0");
        let start = Instant::now();
        while host.core.server.clients.len() > 1 {
            assert!(start.elapsed().as_secs() < 20);
            wire.send_some(&[b'x'; 10_000]);
            host.step();
        }
        assert_eq!(host.core.server.monitoring.stats.query_buffer_limit_disconnections, 1);
        host.core.server.monitoring.stats.query_buffer_limit_disconnections = 0;
    }
}

#[test]
fn cached_time_is_refreshed_after_a_slow_command() {
    let mut host = TestServer::standalone();
    let (mut slow, mut other) = (host.connect(), host.connect());
    // BITCOUNT on a value of this size takes a few milliseconds.
    host.run(&mut slow, "SETBIT k 80000000 1");
    host.step();
    slow.send("BITCOUNT k");
    other.send("TIME");
    let start = Now::read();
    host.step();
    let took_us = host.core.server.monitoring.stats.command(registry().find(b"bitcount").unwrap().id).ticks;
    let received = other.received();
    let mut parts = received.lines().filter_map(|line| line.parse::<i64>().ok());
    let reported_us = parts.next().unwrap() * 1_000_000 + parts.next().unwrap();
    let took_us = ticks_to_us(took_us) as i64;
    // Allow a margin, because command durations are measured with a different clock.
    assert!(reported_us >= start.unix_us + took_us / 2, "{} after {took_us} us", reported_us - start.unix_us);
}

#[test]
fn client_with_many_subscriptions_or_watches_is_cleaned_up_incrementally() {
    let mut host = TestServer::standalone();
    let mut other = host.connect();
    let names = |from: usize| (from..from + 100).map(|name| format!(" {name}")).collect::<String>();
    let (mut subscriber, mut watcher) = (host.connect(), host.connect());
    for from in (0..5_000).step_by(100) {
        host.run(&mut subscriber, &format!("SUBSCRIBE{}", names(from)));
        host.run(&mut watcher, &format!("WATCH{}", names(from)));
    }
    drop((subscriber, watcher));
    host.step();
    let left = |host: &TestServer| {
        (
            host.core.server.pubsub.subscribed_name_count(SubscriptionKind::Channel),
            host.core.server.transactions.watches.len(),
        )
    };
    let (channels, keys) = left(&host);
    assert!(channels + keys > 8_000, "{channels} channels and {keys} keys are left after a step");
    other.send("PING");
    host.step();
    assert_eq!(other.received(), "+PONG\r\n");
    assert!(left(&host).0 > 3_000);
    host.run_until_idle();
    assert_eq!((left(&host), host.core.server.clients.len()), ((0, 0), 1));
}

#[test]
fn large_reply_is_sent_in_chunks_without_blocking_other_clients() {
    const VALUE_BYTES: usize = 8 << 20;
    let mut host = TestServer::standalone();
    for connect in CONNECT_FUNCTIONS {
        let (mut reader, mut other) = (connect(&mut host), host.connect());
        host.run(&mut other, &format!("SETRANGE long {} x", VALUE_BYTES - 1));
        reader.send("GET long\nPING");
        other.send("PING");
        let before = host.core.server.monitoring.stats.bytes_out;
        host.step();
        let sent = host.core.server.monitoring.stats.bytes_out - before;
        assert!(sent <= 1 << 20, "{sent}");
        assert_eq!(other.received(), "+PONG\r\n");
        let received = receive_until(&mut host, &mut reader, "x\r\n+PONG\r\n");
        assert_eq!(received.len(), format!("${VALUE_BYTES}\r\n\r\n+PONG\r\n").len() + VALUE_BYTES);
    }
}
