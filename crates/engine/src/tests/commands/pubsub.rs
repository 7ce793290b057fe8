//! Tests of `pubsub` on a running node.

use pycluster_resp::slot::SLOT_COUNT;
use pycluster_server::clients::SessionFlags;

use crate::testing::{TestClient, TestServer};

fn confirmation(kind: &str, name: &str, count: usize) -> String {
    format!("*3\r\n${}\r\n{kind}\r\n${}\r\n{name}\r\n:{count}\r\n", kind.len(), name.len())
}

fn connect<const COUNT: usize>(host: &mut TestServer) -> [TestClient; COUNT] {
    std::array::from_fn(|_| host.connect())
}

#[test]
fn message_reaches_channel_and_pattern_subscribers() {
    let mut host = TestServer::standalone();
    let [mut resp2_client, mut resp3_client, mut publisher] = connect(&mut host);
    let reply = host.run(&mut resp2_client, "SUBSCRIBE news news other\nPSUBSCRIBE n*s\nSSUBSCRIBE news");
    let expected = [("subscribe", "news", 1), ("subscribe", "news", 1), ("subscribe", "other", 2)];
    let expected: String = expected.map(|(kind, name, count)| confirmation(kind, name, count)).concat();
    assert_eq!(
        reply,
        expected + &confirmation("psubscribe", "n*s", 3) + &confirmation("ssubscribe", "news", 1)
    );
    host.run(&mut resp3_client, "HELLO 3\nSUBSCRIBE news");
    assert_eq!(
        host.run(&mut publisher, "PUBLISH news hi\nPUBLISH nobody hi\nSPUBLISH news ho"),
        ":3\r\n:0\r\n:1\r\n"
    );
    let news = "3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$2\r\nhi\r\n";
    let by_pattern = "*4\r\n$8\r\npmessage\r\n$3\r\nn*s\r\n$4\r\nnews\r\n$2\r\nhi\r\n";
    let in_shard = "*3\r\n$8\r\nsmessage\r\n$4\r\nnews\r\n$2\r\nho\r\n";
    assert_eq!(resp2_client.received(), format!("*{news}{by_pattern}{in_shard}"));
    assert_eq!(resp3_client.received(), format!(">{news}"));
    let reply = host.run(
        &mut publisher,
        "PUBSUB NUMSUB news nobody\nPUBSUB CHANNELS o*\nPUBSUB NUMPAT\nPUBSUB SHARDNUMSUB news",
    );
    assert_eq!(
        reply,
        "*4\r\n$4\r\nnews\r\n:2\r\n$6\r\nnobody\r\n:0\r\n*1\r\n$5\r\nother\r\n:1\r\n*2\r\n$4\r\nnews\r\n:1\r\n"
    );
}

#[test]
fn resp2_subscriber_is_limited_to_pubsub_commands() {
    let mut host = TestServer::standalone();
    let [mut wire] = connect(&mut host);
    host.run(&mut wire, "SUBSCRIBE a");
    let refused = |name: &str| {
        format!(
            "Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in \
             this context\r\n"
        )
    };
    assert_eq!(host.run(&mut wire, "GET k"), format!("-ERR {}", refused("get")));
    assert_eq!(host.run(&mut wire, "CLIENT ID"), format!("-ERR {}", refused("client|id")));
    let aborted = "-EXECABORT Transaction discarded because of: ";
    assert_eq!(host.run(&mut wire, "EXEC"), format!("{aborted}{}", refused("exec")));
    assert_eq!(
        host.run(&mut wire, "PING\nPING x"),
        "*2\r\n$4\r\npong\r\n$0\r\n\r\n*2\r\n$4\r\npong\r\n$1\r\nx\r\n"
    );
    assert_eq!(host.run(&mut wire, "UNSUBSCRIBE\nPING"), confirmation("unsubscribe", "a", 0) + "+PONG\r\n");
    assert_eq!(
        host.run(&mut wire, "SSUBSCRIBE a\nRESET\nPING"),
        confirmation("ssubscribe", "a", 1) + "+RESET\r\n+PONG\r\n"
    );
}

#[test]
fn publisher_receives_its_own_message_after_the_reply() {
    let mut host = TestServer::standalone();
    let [mut wire] = connect(&mut host);
    host.run(&mut wire, "HELLO 3\nSUBSCRIBE a");
    let message = ">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nx\r\n";
    assert_eq!(host.run(&mut wire, "PUBLISH a x\nPING"), format!(":1\r\n{message}+PONG\r\n"));
    let reply = host.run(&mut wire, "MULTI\nPUBLISH a x\nPING\nEXEC\nPING");
    assert_eq!(reply, format!("+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n+PONG\r\n{message}+PONG\r\n"));
    // Push messages are delivered even when replies are turned off.
    let reply = host.run(&mut wire, "CLIENT REPLY OFF\nPUBLISH a x\nSUBSCRIBE b\nPING\nCLIENT REPLY ON");
    assert_eq!(reply, format!("{message}>3\r\n$9\r\nsubscribe\r\n$1\r\nb\r\n:2\r\n+OK\r\n"));
    let reply = host.run(&mut wire, "CLIENT REPLY SKIP\nPUBLISH a x\nCLIENT REPLY SKIP\nUNSUBSCRIBE b\nPING");
    assert_eq!(reply, format!("{message}>3\r\n$11\r\nunsubscribe\r\n$1\r\nb\r\n:1\r\n+PONG\r\n"));
}

#[test]
fn subscriptions_end_on_disconnect_reset_and_kill() {
    let mut host = TestServer::standalone();
    let [mut disconnected, mut reset, mut killed, mut other] = connect(&mut host);
    for wire in [&mut disconnected, &mut reset, &mut killed] {
        host.run(wire, "SUBSCRIBE a b\nPSUBSCRIBE a*\nSSUBSCRIBE s");
    }
    assert_eq!(host.core.server.pubsub.clients_count, 3);
    drop(disconnected);
    host.run(&mut reset, "RESET");
    assert_eq!(host.run(&mut other, "PUBSUB NUMSUB a b"), "*4\r\n$1\r\na\r\n:1\r\n$1\r\nb\r\n:1\r\n");
    assert_eq!(host.run(&mut other, "CLIENT KILL TYPE pubsub\nPUBLISH a x"), ":1\r\n:0\r\n");
    assert_eq!(host.core.server.pubsub.clients_count, 0);
    assert_eq!(
        host.run(&mut other, "PUBSUB CHANNELS\nPUBSUB NUMPAT\nPUBSUB SHARDCHANNELS"),
        "*0\r\n:0\r\n*0\r\n"
    );
}

#[test]
fn slow_subscriber_is_disconnected_at_the_output_buffer_limit() {
    let mut host = TestServer::standalone();
    let limits = host.core.server.config.output_limits.updated_from("pubsub 1mb 0 0").unwrap();
    host.core.server.config.output_limits = limits;
    let [mut slow_subscriber, mut publisher] = connect(&mut host);
    host.run(&mut slow_subscriber, "SUBSCRIBE a");
    let message = format!("PUBLISH a {}", "x".repeat(60_000));
    let mut sent = 0;
    while host.core.server.pubsub.clients_count > 0 && sent < 1_000 {
        host.run(&mut publisher, &message);
        sent += 1;
    }
    // The limit is 1 MiB, and the socket buffers hold some more.
    assert!((17..100).contains(&sent), "{sent} messages");
    assert_eq!(host.core.server.monitoring.stats.output_buffer_limit_disconnections, 1);
    assert!(slow_subscriber.received().ends_with("<closed>"));
}

#[test]
fn ssubscribe_is_rejected_inside_a_transaction() {
    let mut host = TestServer::standalone();
    let [mut wire] = connect(&mut host);
    let reply = host.run(&mut wire, "MULTI\nSUBSCRIBE a\nSSUBSCRIBE a\nEXEC");
    let refused = "-ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client\r\n";
    assert_eq!(
        reply,
        format!("+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n{}{refused}", confirmation("subscribe", "a", 1))
    );
    let flags = host.core.server.clients.others().next().unwrap().session.flags;
    assert_eq!(flags - SessionFlags::UNIX_SOCKET, SessionFlags::SUBSCRIBED);
}

#[test]
fn shard_channel_is_unsubscribed_when_its_slot_moves() {
    let mut host = TestServer::cluster_member(SLOT_COUNT);
    let [mut wire, mut publisher] = connect(&mut host);
    // Slots 3300 and 7365.
    assert_eq!(
        host.run(&mut wire, "SSUBSCRIBE b\nSSUBSCRIBE c\nSUBSCRIBE c").matches("subscribe").count(),
        3
    );
    host.serve_slots_below(5_000);
    assert_eq!(wire.received(), confirmation("sunsubscribe", "c", 1));
    let reply = host.run(&mut publisher, "SPUBLISH b x\nSPUBLISH c x\nPUBLISH c x");
    assert_eq!(reply, ":1\r\n-MOVED 7365 there:2\r\n:1\r\n");
    assert_eq!(host.run(&mut wire, "SSUBSCRIBE c").matches("-MOVED 7365 there:2\r\n").count(), 1);
}
