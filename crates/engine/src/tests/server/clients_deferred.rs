//! Tests of `server::clients::deferred` on a running node.

use pycluster_server::server::clients::deferred::TIMEOUTS_PER_STEP_MAX;

use crate::testing::TestServer;

#[test]
fn unconfirmed_write_times_out_with_noack_and_keeps_reply_order() {
    let mut host = TestServer::standalone();
    let mut wire = host.connect();
    let noack = |timeout_ms| {
        format!(
            "-NOACK the write is confirmed by 0 of 2 replicas within {timeout_ms} ms; it may still happen\r\n"
        )
    };
    host.core.server.config.replication.ack_timeout_ms = 60_000;
    assert_eq!(host.run(&mut wire, "CLIENT CONSISTENCY ACKNOWLEDGED 2\nPING"), "+OK\r\n+PONG\r\n");
    assert_eq!(host.run(&mut wire, "GET k\nSET k v\nGET k\nINCR n\nPING"), "$-1\r\n");
    host.core.server.now.monotonic_us += 60_001_000;
    host.core.server.release_deferred_replies();
    let error = noack(60_000);
    assert_eq!(host.run(&mut wire, ""), format!("{error}$1\r\nv\r\n{error}+PONG\r\n"));
    // The deadline also wakes an idle event loop.
    host.core.server.config.replication.ack_timeout_ms = 5;
    wire.send("SET k v");
    assert_eq!(host.wait_for_output(&mut wire), noack(5));
    assert_eq!(host.run(&mut wire, "CLIENT CONSISTENCY EVENTUAL\nSET k w"), "+OK\r\n+OK\r\n");
}

#[test]
fn mass_timeouts_are_handled_in_bounded_steps() {
    let mut host = TestServer::standalone();
    let (mut wire, mut other) = (host.connect(), host.connect());
    host.run(&mut other, "SETRANGE large 40000 x");
    host.core.server.config.replication.ack_timeout_ms = 60_000;
    host.run(&mut wire, "CLIENT CONSISTENCY ACKNOWLEDGED 1");
    host.run_all(&mut wire, &"SET k v\nINCR n\nECHO between\n".repeat(1_000));
    host.run(&mut wire, "GET large\nSET k v\nECHO end");
    let server = &mut host.core.server;
    server.now.monotonic_us += 60_001_000;
    server.release_deferred_replies();
    let remaining = server.clients.others().next().map(|client| client.session.deferred.marks.len());
    assert_eq!(remaining, Some(2_001 - TIMEOUTS_PER_STEP_MAX));
    server.release_deferred_replies();
    server.release_deferred_replies();
    let mut received = host.wait_for_output(&mut wire);
    while !received.ends_with("\r\n$3\r\nend\r\n") {
        let more = host.wait_for_output(&mut wire);
        assert_ne!(more, "", "after {} bytes", received.len());
        received += &more;
    }
    let (error, large) = ("-NOACK ", format!("\r\n$40001\r\n{}x\r\n-NOACK ", "\0".repeat(40_000)));
    assert_eq!(
        (received.matches(error).count(), received.matches("\r\nbetween\r\n").count()),
        (2_001, 1_000)
    );
    assert!(received.contains(&large));
    assert_eq!(host.run(&mut wire, "PING"), "+PONG\r\n");
}
