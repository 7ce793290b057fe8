//! Tests of acknowledged mode that need a reactor. `acknowledged_replies.rs` covers every command in
//! the table.

use pycluster_server::Core;
use pycluster_server::clients::WritePause;
use pycluster_server::replication::Handshake;
use pycluster_store::rdb::write::ReplicationInfo;
use pycluster_testing::TempDir;
use pycluster_testing::memcached::{decode_responses, encode_request};

use crate::testing::{TestClient, TestServer};

const WRITE_LOST_ERROR: &str =
    "-NOACK the write was not confirmed before this node stopped being the primary; it may still happen\r\n";
const READ_LOST_ERROR: &str = "-NOACK the reply depends on a write that was not confirmed before this node stopped being the \
                         primary; try again\r\n";

/// A primary in acknowledged mode, with a replica link that acknowledges only when the test calls `confirm`.
struct Primary {
    host: TestServer,
    replica: TestClient,
}

impl Primary {
    fn from_server(mut host: TestServer) -> Self {
        let (mut client, mut replica) = (host.connect(), host.connect());
        assert_eq!(host.run(&mut client, "CONFIG SET consistency acknowledged ack-timeout 60000"), "+OK\r\n");
        let id = host.core.server.replication.history.id.clone();
        assert_eq!(host.run(&mut replica, &format!("PSYNC {id} 1")), "+CONTINUE\r\n");
        Self { host, replica }
    }

    fn new() -> Self {
        Self::from_server(TestServer::standalone())
    }

    /// Sends commands on a new connection, and asserts which replies arrive immediately.
    fn send(&mut self, lines: &str, immediately: &str) -> TestClient {
        let mut wire = self.host.connect();
        assert_eq!(self.host.run(&mut wire, lines), immediately, "{lines}");
        wire
    }

    fn confirm(&mut self) {
        self.replica.send(&format!("REPLCONF ACK {}", self.host.core.server.stream.log.end()));
        self.host.run_until_idle();
    }

    fn demote(&mut self) {
        self.host.core.set_primary("there", 1);
        self.host.run_until_idle();
    }
}

#[test]
fn demotion_immediately_fails_deferred_replies_in_order() {
    let mut primary = Primary::new();
    let mut client = primary.send("PING\nSET k v\nECHO between\nGET k\nGET other", "+PONG\r\n");
    primary.demote();
    assert_eq!(client.received(), format!("{WRITE_LOST_ERROR}$7\r\nbetween\r\n{READ_LOST_ERROR}$-1\r\n"));
}

#[test]
fn demoted_primary_hides_unconfirmed_writes_until_it_resyncs() {
    let mut primary = Primary::new();
    primary.send("SET k v", "");
    primary.demote();
    let mut client = primary.send("PING", "+PONG\r\n");
    for line in ["GET k", "DBSIZE", "EVAL_RO \"return 1\" 0"] {
        assert!(primary.host.run(&mut client, line).starts_with("-MASTERDOWN this former primary"), "{line}");
    }
    let (replication_id, offset) = ("b".repeat(40), primary.host.core.server.stream.log.end());
    let handshake =
        Handshake { replication_id, offset, full: false, data_version: None, version_since: Some(0) };
    let _link = primary.host.attach_primary(handshake, b"");
    assert_eq!(primary.host.run(&mut client, "GET k"), "$1\r\nv\r\n");
}

#[test]
fn unconfirmed_write_stays_hidden_after_repromotion_without_a_resync() {
    let mut primary = Primary::new();
    primary.send("SET k v", "");
    primary.demote();
    primary.host.core.become_primary();
    primary.send("GET other\nGET k", "$-1\r\n");
}

#[test]
fn data_loaded_from_disk_is_hidden_until_replicated() {
    for starts_as_replica in [false, true] {
        let mut host = TestServer::standalone();
        let (mut client, mut replica) = (host.connect(), host.connect());
        host.run(&mut client, "CONFIG SET consistency acknowledged ack-timeout 60000");
        if starts_as_replica {
            host.core.set_primary("", 0);
        }
        let position = ReplicationInfo::from_id_and_offset("c".repeat(40), 1_000);
        host.core.restore_replication_history(ReplicationInfo { db: Some(0), ..position }, Vec::new());
        if starts_as_replica {
            assert_eq!(host.run(&mut client, "GET k"), "$-1\r\n");
            host.core.become_primary();
        }
        assert_eq!(host.run(&mut client, "GET k"), "");
        host.run(&mut replica, &format!("PSYNC {} 1001\nREPLCONF ACK 1000", "c".repeat(40)));
        assert_eq!(client.received(), "$-1\r\n");
    }
}

#[test]
fn quit_waits_for_the_outcome_of_a_quiet_write() {
    let mut primary = Primary::new();
    let mut clients = [(); 2].map(|()| primary.host.connect_memcached(0));
    assert_eq!(primary.host.run(&mut clients[0], "ms k 1 q\nx\nquit"), "");
    primary.confirm();
    assert_eq!(clients[0].received(), "<closed>");
    assert_eq!(primary.host.run(&mut clients[1], "ms k 1 q\ny\nquit"), "");
    primary.demote();
    assert_eq!(clients[1].received(), format!("SERVER_ERROR {}<closed>", &WRITE_LOST_ERROR[1..]));
}

#[test]
fn confirmed_data_stays_readable_after_the_replica_disconnects() {
    let mut primary = Primary::new();
    primary.send("CLIENT CONSISTENCY EVENTUAL\nSET k v", "+OK\r\n+OK\r\n");
    primary.confirm();
    primary.replica.shutdown_write();
    primary.host.run_until_idle();
    assert!(primary.host.core.server.replication.replicas.is_empty());
    let mut client = primary.send("GET k\nDBSIZE", "$1\r\nv\r\n:1\r\n");
    let field = format!("\r\nconfirmed_repl_offset:{}\r\n", primary.host.core.server.stream.log.end());
    primary.send("SET k unconfirmed", "");
    assert!(primary.host.run(&mut client, "INFO replication").contains(&field));
}

#[test]
fn writes_made_before_enabling_acknowledged_mode_await_confirmation() {
    let mut primary = Primary::new();
    let lines = "CONFIG SET consistency eventual\nSET k v\nCONFIG SET consistency acknowledged\nGET k";
    let mut client = primary.send(lines, "+OK\r\n+OK\r\n+OK\r\n");
    primary.confirm();
    assert_eq!(client.received(), "$1\r\nv\r\n");
}

#[test]
fn unblocked_reader_waits_until_the_triggering_write_is_confirmed() {
    let mut primary = Primary::new();
    let mut reader = primary.send("XREAD BLOCK 0 STREAMS s $", "");
    primary.send("MULTI\nXADD s 1-1 f v\nEXEC", "+OK\r\n+QUEUED\r\n");
    assert_eq!(reader.received(), "");
    primary.confirm();
    assert!(reader.received().contains("1-1"));
}

#[test]
fn blpop_timeout_reply_waits_until_an_earlier_pop_is_confirmed() {
    let mut primary = Primary::new();
    primary.send("RPUSH jobs a", "");
    primary.confirm();
    primary.send("LPOP jobs", "");
    let mut worker = primary.send("BLPOP jobs 0.001", "");
    while primary.host.core.server.waiting.blocking.clients().count() > 0 {
        primary.host.wait();
    }
    assert_eq!(worker.received(), "");
    primary.demote();
    assert_eq!(worker.received(), READ_LOST_ERROR);
}

#[test]
fn aborted_exec_waits_until_the_conflicting_write_is_confirmed() {
    let mut primary = Primary::new();
    let mut watcher = primary.send("WATCH k\nMULTI", "+OK\r\n+OK\r\n");
    primary.send("SET k v", "");
    assert_eq!(primary.host.run(&mut watcher, "EXEC"), "");
    primary.confirm();
    assert_eq!(watcher.received(), "*-1\r\n");
}

#[test]
fn exec_fails_if_the_slot_of_a_watched_key_has_moved() {
    let mut host = TestServer::cluster_member(16_384);
    let mut client = host.connect();
    // The key `a` is in slot 15495, and `b` in slot 3300.
    assert_eq!(host.run(&mut client, "WATCH a\nMULTI\nSET b 1"), "+OK\r\n+OK\r\n+QUEUED\r\n");
    host.serve_slots_below(8_000);
    assert_eq!(host.run(&mut client, "EXEC"), "*-1\r\n");
}

#[test]
fn unconfirmed_active_expiry_delays_reads_only_in_its_slot() {
    let mut primary = Primary::new();
    primary.send("SET k v PX 100000", "");
    primary.confirm();
    let Core { keyspace, server, .. } = &mut primary.host.core;
    keyspace.expire_step(server.now.unix_ms() + 200_000, || true);
    server.dispatch_changes(keyspace);
    let mut client = primary.send("EXISTS other\nEXISTS k", ":0\r\n");
    primary.confirm();
    assert_eq!(client.received(), ":0\r\n");
}

#[test]
fn diagnostics_do_not_wait_for_unconfirmed_writes() {
    let mut primary = Primary::new();
    primary.send("SET k v", "");
    let mut operator = primary.host.connect();
    for line in ["INFO", "HOTKEYS TOP MEMORY", "SLOWLOG GET", "MEMORY STATS", "FUNCTION STATS", "CLIENT LIST"]
    {
        assert!(primary.host.run(&mut operator, line).starts_with(['$', '*']), "{line}");
    }
}

#[test]
fn publish_does_not_delay_reads() {
    let mut primary = Primary::new();
    let mut subscriber = primary.send("SUBSCRIBE news", "*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n");
    primary.send("PUBLISH news hello", "");
    assert!(subscriber.received().contains("hello"));
    primary.send("DBSIZE", ":0\r\n");
}

#[test]
fn invalidation_is_delivered_even_if_the_preceding_reply_fails() {
    let mut primary = Primary::new();
    let mut client = primary.host.connect();
    primary.host.run(&mut client, "HELLO 3\nCLIENT TRACKING ON\nGET k");
    assert_eq!(primary.host.run(&mut client, "SET k v"), "");
    primary.demote();
    assert_eq!(client.received(), format!("{WRITE_LOST_ERROR}>2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n"));
}

#[test]
fn memcached_writes_wait_for_confirmation_even_when_quiet() {
    for (request, error) in [
        ("get other k", READ_LOST_ERROR),
        ("gat 0 k", WRITE_LOST_ERROR),
        ("add k 0 0 1\nx", READ_LOST_ERROR),
        ("mg gone v q", READ_LOST_ERROR),
        ("ms other 1 q\nx", WRITE_LOST_ERROR),
    ] {
        let mut primary = Primary::new();
        primary.send("SET gone v", "");
        primary.confirm();
        primary.send("SET k v EX 100\nDEL gone", "");
        let mut client = primary.host.connect_memcached(0);
        assert_eq!(primary.host.run(&mut client, &format!("{request}\nmn")), "", "{request}");
        primary.demote();
        assert_eq!(client.received(), format!("SERVER_ERROR {}MN\r\n", &error[1..]), "{request}");
    }
}

#[test]
fn unconfirmed_binary_request_fails_with_its_own_opcode() {
    const NOOP_OPCODE: u8 = 0x0a;
    let (set, quiet_get) =
        (encode_request(0x01, &[0; 8], b"k", b"v"), encode_request(0x0d, b"", b"gone", b""));
    let quiet_set = encode_request(0x11, &[0; 8], b"k", b"v");
    for (sent, error) in
        [(set, WRITE_LOST_ERROR), (quiet_set, WRITE_LOST_ERROR), (quiet_get, READ_LOST_ERROR)]
    {
        let mut primary = Primary::new();
        primary.send("SET gone v", "");
        primary.confirm();
        primary.send("DEL gone", "");
        let mut client = primary.host.connect_memcached(0);
        client.send_bytes(&[sent.clone(), encode_request(NOOP_OPCODE, b"", b"", b"")].concat());
        primary.host.run_until_idle();
        assert_eq!(client.received(), "");
        primary.demote();
        let expected = [(sent[1], 0x86, error[1..].trim_end().to_owned()), (NOOP_OPCODE, 0, String::new())];
        assert_eq!(decode_responses(&client.received_bytes()), expected);
    }
}

#[test]
fn quiet_binary_write_waits_for_confirmation() {
    let mut primary = Primary::new();
    let mut client = primary.host.connect_memcached(0);
    client.send_bytes(
        &[encode_request(0x11, &[0; 8], b"k", b"v"), encode_request(0x0a, b"", b"", b"")].concat(),
    );
    primary.host.run_until_idle();
    assert_eq!(client.received(), "");
    primary.confirm();
    assert_eq!(decode_responses(&client.received_bytes()), [(0x0a, 0, String::new())]);
}

#[test]
fn connection_is_closed_if_confirmation_fails_mid_reply() {
    let mut primary = Primary::from_server(TestServer::cluster_member(16_384));
    // Python answers CLUSTER MYID, and the rest of the reply to EXEC follows that answer.
    let mut client = primary.send("MULTI\nINCR k\nCLUSTER MYID\nEXEC", "+OK\r\n+QUEUED\r\n+QUEUED\r\n");
    primary.demote();
    assert_eq!(client.received(), format!("{WRITE_LOST_ERROR}<closed>"));
}

#[test]
fn full_sync_turns_replies_awaiting_fsync_into_errors() {
    let (mut host, directory) = (TestServer::standalone(), TempDir::new());
    let mut client = host.connect();
    host.core.server.config.dir = directory.path().to_string_lossy().into_owned();
    assert_eq!(host.run(&mut client, "CONFIG SET appendonly yes appendfsync always"), "+OK\r\n");
    // The stream is flushed to the writer thread only after the batch, so nothing is durable yet.
    let key = host.core.server.clients.keys()[0];
    let mut taken = host.core.server.clients.take(key).unwrap();
    for _ in 0..2 {
        let argv = [b"INCR".to_vec(), b"n".to_vec()].map(pycluster_resp::Arg::from);
        let args = pycluster_resp::Args::from_owned(&argv);
        let prepared = pycluster_commands::dispatch::prepare(&host.core, &taken.session, args);
        pycluster_commands::dispatch::run(
            &mut host.core,
            &mut taken.session,
            &mut taken.reply,
            args,
            &prepared,
        );
    }
    host.core.server.clients.put(taken);
    host.core.server.invalidate_history_offsets(0);
    host.run_until_idle();
    assert_eq!(client.received(), format!("{WRITE_LOST_ERROR}<closed>"));
}

#[test]
fn switchover_pauses_reads_only_in_acknowledged_mode() {
    let reads = ["GET k", "DBSIZE", "EVAL \"#!lua flags=no-writes\\nreturn 1\" 0", "WATCH k\nMULTI\nEXEC"];
    for (consistency, is_paused) in [("acknowledged", true), ("eventual", false)] {
        for lines in reads {
            let mut primary = Primary::new();
            primary.send(&format!("CONFIG SET consistency {consistency}"), "+OK\r\n");
            let Core { keyspace, server, .. } = &mut primary.host.core;
            server.waiting.pauses.pause_writes(WritePause::SWITCHOVER, keyspace);
            let mut client = primary.send("PING", "+PONG\r\n");
            let replies = primary.host.run(&mut client, lines).replace("+OK\r\n", "");
            assert_eq!(replies.is_empty(), is_paused, "{consistency}: {lines}");
        }
    }
}
