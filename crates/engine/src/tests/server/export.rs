//! Tests of slot migration between two nodes over a real connection.

use pycluster_commands::testing::Node;
use pycluster_config::Consistency;
use pycluster_resp::slot::{SLOT_COUNT, SlotIndex, SlotSet, key_slot};
use pycluster_server::Core;
use pycluster_server::clients::SessionFlags;
use pycluster_server::cluster::export::{Export, ExportState, Link};
use pycluster_server::cluster::ownership::Topology;
use pycluster_server::observe::Digest;
use pycluster_store::evict::Policy;
use pycluster_store::keyspace::Keyspace;

use crate::testing::{TestClient, TestServer};

/// Two nodes. The source owns the lower half of the slots and migrates the slot of `{moved}` to the target.
pub(crate) struct NodePair {
    pub source: TestServer,
    pub target: TestServer,
}

fn moved_slot() -> SlotIndex {
    key_slot(b"{moved}")
}

fn topology(own_shard: usize, is_moved: bool, is_importing: bool) -> Topology {
    let half = SLOT_COUNT / 2;
    let owner = |slot: SlotIndex| {
        u16::from(slot.get() >= half && slot != moved_slot() || is_moved && slot == moved_slot())
    };
    let owners: Vec<u8> = SlotIndex::all().flat_map(|slot| owner(slot).to_le_bytes()).collect();
    let endpoints = vec![("source".to_owned(), 1), ("target".to_owned(), 2)];
    let importing = if is_importing { SlotSet::from_iter([moved_slot()]) } else { SlotSet::default() };
    Topology::new(&owners, endpoints, Some(own_shard), false, None).unwrap().with_imports(importing)
}

impl NodePair {
    pub(crate) fn new() -> Self {
        Self::with_databases(1, 1)
    }

    fn with_databases(source_count: usize, target_count: usize) -> Self {
        let (mut source, mut target) = (TestServer::cluster_member(0), TestServer::cluster_member(0));
        source.core.keyspace = Keyspace::new([1, 2, 3, 4], source_count);
        target.core.keyspace = Keyspace::new([1, 2, 3, 4], target_count);
        source.set_topology(topology(0, false, false));
        target.set_topology(topology(1, false, true));
        target.core.server.access.internal_secret = b"secret".to_vec();
        Self { source, target }
    }

    /// Opens an import link to the target.
    fn open_import_link(&mut self, number: u64) -> TestClient {
        let mut wire = self.target.connect();
        wire.send_bytes(b"*3\r\n$4\r\nAUTH\r\n$19\r\ninternal connection\r\n$6\r\nsecret\r\n");
        let reply = self.target.run(&mut wire, &format!("CLUSTER IMPORTLINK {number}"));
        assert_eq!(reply, "+OK\r\n+OK\r\n");
        wire
    }

    pub(crate) fn begin_export(&mut self) {
        let socket = self.open_import_link(1).into_socket();
        let waker = self.source.waker();
        let Core { keyspace, server, .. } = &mut self.source.core;
        let link = Link::open(socket, None, b"", Some(waker)).unwrap();
        let export =
            Export::new([moved_slot()].into_iter().collect(), keyspace, Policy::AllKeysLru).with_link(link);
        server.begin_export(keyspace, export);
    }

    /// Runs both nodes until the export's state satisfies `is_reached`.
    pub(crate) fn run_until(&mut self, is_reached: impl Fn(&ExportState) -> bool) -> ExportState {
        for _ in 0..1_000_000 {
            self.source.run_until_idle();
            self.target.run_until_idle();
            let state = self.source.core.server.export_state().expect("an export should be running");
            if is_reached(&state) {
                return state;
            }
            std::thread::yield_now();
        }
        panic!("the export is stuck at {:?}", self.source.core.server.export_state());
    }

    pub(crate) fn pause_slots(&mut self) {
        let Core { keyspace, server, .. } = &mut self.source.core;
        server.pause_exported_slots(keyspace);
    }

    fn end_export(&mut self) {
        let Core { keyspace, server, .. } = &mut self.source.core;
        server.end_export(keyspace);
        self.source.run_until_idle();
    }

    /// Applies a cluster map in which the target owns the slot.
    pub(crate) fn transfer_ownership(&mut self) {
        self.target.set_topology(topology(1, true, false));
        self.source.set_topology(topology(0, true, false));
    }
}

#[test]
fn slot_migrates_under_concurrent_writes() {
    let mut pair = NodePair::new();
    let (mut client, mut other, mut target_client) =
        (pair.source.connect(), pair.source.connect(), pair.target.connect());
    for index in 0..2_000 {
        pair.source
            .run(&mut client, &format!("RPUSH {{moved}}{index} a b\nSET {{moved}}s{index} {index} EX 1000"));
    }
    pair.begin_export();
    for index in 0..500 {
        pair.source.run(&mut client, &format!("RPUSH {{moved}}{index} c\nDEL {{moved}}s{index}"));
        pair.target.run_until_idle();
    }
    // Keys that are being imported are invisible and not counted.
    let seen = pair
        .target
        .run(&mut target_client, "DBSIZE\nSCAN 0 COUNT 100000\nRANDOMKEY\nKEYS *\nGET {moved}s1000");
    let redirect = format!("-MOVED {} source:1\r\n", moved_slot().get());
    assert_eq!(seen, format!(":0\r\n*2\r\n$1\r\n0\r\n*0\r\n$-1\r\n*0\r\n{redirect}"));
    pair.run_until(|state| state.keys_sent == state.keys_total && state.bytes_behind == 0);
    pair.pause_slots();
    pair.run_until(|state| state.is_caught_up);
    // Only writes to the migrating slot are paused.
    assert_eq!(pair.source.run(&mut client, "SET {moved}new 1"), "");
    assert_eq!(
        pair.source.run(&mut other, "LLEN {moved}0\nSET a 1\nPUBLISH c m"),
        ":3\r\n-MOVED 15495 target:2\r\n:0\r\n"
    );
    pair.transfer_ownership();
    pair.source.run_until_idle();
    assert_eq!(client.received(), format!("-MOVED {} target:2\r\n", moved_slot().get()));
    pair.end_export();
    assert_eq!(pair.source.core.server.export_state(), None);
    let arrived = pair
        .target
        .run(&mut target_client, "DBSIZE\nLRANGE {moved}0 0 -1\nPERSIST {moved}s1000\nGET {moved}s0");
    assert_eq!(arrived, ":3500\r\n*3\r\n$1\r\na\r\n$1\r\nb\r\n$1\r\nc\r\n:1\r\n$-1\r\n");
}

#[test]
fn partially_sent_slot_tracks_writes_across_databases() {
    const KEY_COUNT: usize = 200;
    let mut pair = NodePair::with_databases(100, 100);
    let mut client = pair.source.connect();
    for db in [0, 3, 70] {
        pair.source.run(&mut client, &format!("SELECT {db}"));
        for index in 0..KEY_COUNT {
            pair.source
                .run(&mut client, &format!("RPUSH {{moved}}{db}:{index} a\nRPUSH {{moved}}{index} {db}"));
        }
    }
    pair.begin_export();
    // Run the writes without the event loop, which would finish the walk at once.
    let mut source = Node::cluster_member();
    std::mem::swap(&mut source.core, &mut pair.source.core);
    let Core { keyspace, server, .. } = &mut source.core;
    server.write_exported_keys(keyspace, 1);
    // Each write must first send the keys that it reads, because the target executes it again.
    for index in 0..KEY_COUNT {
        let lines = match index % 5 {
            0 => format!("SELECT 70;MOVE {{moved}}70:{index} 0;MOVE {{moved}}70:{} 5", index + 1),
            1 => format!("SELECT 3;COPY {{moved}}{index} {{moved}}{index} REPLACE DB 70"),
            2 => format!("SELECT 0;MULTI;SELECT 70;RENAME {{moved}}{index} {{moved}}new{index};EXEC"),
            3 => format!(
                "SELECT 0;EVAL server.call('select',70)server.call('move',KEYS[1],0) 1 {{moved}}70:{index}"
            ),
            _ => format!("SELECT 3;RPUSH {{moved}}{index} b;SELECT 9;SET {{moved}}{index} b"),
        };
        for line in lines.split(';') {
            assert!(!source.run(line).starts_with('-'), "{line}");
        }
        let Core { keyspace, server, .. } = &mut source.core;
        assert!(server.ownership.migrations.is_slot_partially_sent());
        if index % 5 == 0 {
            server.write_exported_keys(keyspace, 1);
        }
    }
    std::mem::swap(&mut source.core, &mut pair.source.core);
    pair.pause_slots();
    assert_eq!(pair.run_until(|state| state.is_caught_up || state.error.is_some()).error, None);
    assert_eq!(pair.target.core.keyspace.total_len(), 0);
    let expected = Digest::of_keyspace(&pair.source.core.keyspace);
    pair.transfer_ownership();
    assert_eq!(Digest::of_keyspace(&pair.target.core.keyspace), expected);
    pair.end_export();
    while pair.source.core.remove_foreign_keys_step() {}
    assert_eq!(pair.source.core.keyspace.slot_len(moved_slot()), 0);
}

#[test]
fn target_with_fewer_databases_fails_the_migration_only_if_the_slot_needs_more() {
    let mut pair = NodePair::with_databases(16, 1);
    let mut client = pair.source.connect();
    pair.source.run(&mut client, "SET {moved} 1");
    pair.begin_export();
    pair.source.run(&mut client, "SELECT 1\nSET {stays} 1");
    assert_eq!(pair.run_until(|state| state.keys_sent == 1 && state.bytes_behind == 0).error, None);
    pair.source.run(&mut client, "SET {moved} 2");
    assert!(pair.run_until(|state| state.error.is_some()).error.unwrap().contains("cluster-databases"));
}

#[test]
fn paused_writes_resume_when_the_migration_is_cancelled() {
    let mut pair = NodePair::new();
    let mut client = pair.source.connect();
    pair.begin_export();
    pair.pause_slots();
    pair.run_until(|state| state.is_caught_up);
    assert_eq!(pair.source.run(&mut client, "SET {moved} 1"), "");
    pair.end_export();
    assert_eq!(client.received(), "+OK\r\n");
    assert!(!pair.source.core.server.stream.is_enabled());
}

#[test]
fn target_is_caught_up_only_after_enough_replicas_acknowledge() {
    let mut pair = NodePair::new();
    let settings = &mut pair.target.core.server.config.replication;
    (settings.consistency, settings.ack_timeout_ms) = (Consistency::Acknowledged, 20);
    let Core { keyspace, server, .. } = &mut pair.target.core;
    server.set_stream_enabled(keyspace, true);
    let mut client = pair.source.connect();
    pair.source.run(&mut client, "SET {moved} 1");
    pair.begin_export();
    pair.pause_slots();
    let started = std::time::Instant::now();
    while started.elapsed().as_millis() < 100 {
        // The target has no replicas, so it replies `NOACK` and the mark is resent.
        assert!(!pair.run_until(|_| true).is_caught_up);
    }
    pair.target.core.server.config.replication.consistency = Consistency::Eventual;
    assert_eq!(pair.run_until(|state| state.is_caught_up).error, None);
}

#[test]
fn target_waits_for_in_sync_replicas_even_in_eventual_mode() {
    let mut pair = NodePair::new();
    let Core { keyspace, server, .. } = &mut pair.target.core;
    server.config.replication.ack_timeout_ms = 20;
    server.set_stream_enabled(keyspace, true);
    server.replication.in_sync.in_sync_set = Some(vec![vec![b'a'; 40]]);
    let mut client = pair.source.connect();
    pair.source.run(&mut client, "SET {moved} 1");
    pair.begin_export();
    pair.pause_slots();
    let started = std::time::Instant::now();
    while started.elapsed().as_millis() < 100 {
        assert!(!pair.run_until(|_| true).is_caught_up);
    }
    // The replica has exited, and the cluster map's in-sync set is now empty.
    pair.target.core.server.replication.in_sync.in_sync_set = Some(Vec::new());
    assert_eq!(pair.run_until(|state| state.is_caught_up).error, None);
}

#[test]
fn target_waits_for_replicas_that_connected_before_the_pause() {
    let mut pair = NodePair::new();
    let Core { keyspace, server, .. } = &mut pair.target.core;
    server.config.replication.ack_timeout_ms = 20;
    server.set_stream_enabled(keyspace, true);
    server.replication.in_sync.in_sync_set = Some(Vec::new());
    let mut client = pair.source.connect();
    pair.source.run(&mut client, "SET {moved} 1");
    pair.begin_export();
    pair.run_until(|state| state.keys_sent == state.keys_total && state.bytes_behind == 0);
    // A replica connects and joins the in-sync set shortly afterwards. It may lack the data that arrived
    // earlier.
    let mut replica = pair.target.connect();
    pair.target.run(&mut replica, &format!("REPLCONF pycluster-run {}", "a".repeat(40)));
    pair.target.run(&mut replica, "PSYNC ? -1");
    pair.pause_slots();
    for in_sync_set in [Vec::new(), vec![vec![b'a'; 40]]] {
        pair.target.core.server.replication.in_sync.in_sync_set = Some(in_sync_set);
        let started = std::time::Instant::now();
        while started.elapsed().as_millis() < 60 {
            assert!(!pair.run_until(|_| true).is_caught_up);
        }
    }
    pair.target.core.server.replication.in_sync.in_sync_set = Some(Vec::new());
    drop(replica);
    assert_eq!(pair.run_until(|state| state.is_caught_up).error, None);
}

#[test]
fn reads_of_migrating_slots_pause_only_in_acknowledged_mode() {
    for (consistency, is_paused) in [(Consistency::Acknowledged, true), (Consistency::Eventual, false)] {
        let mut pair = NodePair::new();
        pair.begin_export();
        pair.pause_slots();
        pair.source.core.server.config.replication.consistency = consistency;
        for (line, uses_slot) in [("GET {moved}", true), ("DBSIZE", true), ("GET {stays}", false)] {
            let mut client = pair.source.connect();
            assert_eq!(pair.source.run(&mut client, line).is_empty(), is_paused && uses_slot, "{line}");
        }
    }
}

#[test]
fn function_libraries_migrate_unless_the_target_has_the_same_name() {
    let mut pair = NodePair::new();
    let (mut client, mut target_client) = (pair.source.connect(), pair.target.connect());
    let library = |name: &str, value: u8| {
        let code =
            format!("#!lua name={name}\nserver.register_function('{name}', function() return {value} end)");
        format!("*3\r\n$8\r\nFUNCTION\r\n$4\r\nLOAD\r\n${}\r\n{code}\r\n", code.len())
    };
    client.send_bytes([library("new", 1), library("known", 1)].concat().as_bytes());
    target_client.send_bytes(library("known", 2).as_bytes());
    pair.source.run_until_idle();
    pair.target.run_until_idle();
    target_client.received();
    pair.begin_export();
    pair.run_until(|state| state.keys_sent == state.keys_total && state.bytes_behind == 0);
    assert_eq!(pair.target.run(&mut target_client, "FCALL new 0\nFCALL known 0"), ":1\r\n:2\r\n");
}

#[test]
fn keys_in_unowned_slots_are_hidden_and_silently_removed() {
    let mut pair = NodePair::new();
    let host = &mut pair.source;
    let (mut client, mut listener, mut watcher) = (host.connect(), host.connect(), host.connect());
    host.run(&mut client, "CONFIG SET notify-keyspace-events KEA");
    for index in 0..300 {
        host.run(&mut client, &format!("SET {{moved}}{index} v"));
    }
    host.run(&mut watcher, "WATCH {moved}7");
    host.run(&mut listener, "PSUBSCRIBE *");
    let Core { keyspace, server, .. } = &mut host.core;
    server.set_stream_enabled(keyspace, true);
    pair.source.set_topology(topology(0, true, false));
    let host = &mut pair.source;
    assert_eq!(host.run(&mut client, "DBSIZE"), ":0\r\n");
    while host.core.keyspace.database(0).slot_len(moved_slot()) > 0 {
        host.core.tick();
    }
    let replicated = pycluster_commands::testing::take_replicated(&mut host.core);
    assert!(replicated.starts_with("SELECT 0; UNLINK {moved}"), "{replicated}");
    assert_eq!(replicated.matches("{moved}").count(), 300);
    host.run_until_idle();
    assert_eq!(listener.received(), "");
    // The slot returns to this node. A transaction that watched one of its keys must abort.
    host.set_topology(topology(0, false, false));
    assert_eq!(host.run(&mut watcher, "MULTI\nGET {moved}7\nEXEC"), "+OK\r\n+QUEUED\r\n*-1\r\n");
}

#[test]
fn no_keys_are_removed_while_slot_ownership_is_unknown() {
    let mut host = TestServer::cluster_member(SLOT_COUNT);
    let mut client = host.connect();
    host.run(&mut client, "SET a v");
    host.serve_slots_below(0);
    assert!(!host.core.remove_foreign_keys_step());
    assert_eq!(host.core.keyspace.total_len(), 1);
}

#[test]
fn import_link_requires_internal_auth_and_an_importing_slot() {
    let mut pair = NodePair::new();
    let mut client = pair.target.connect();
    let denial = pair.target.run(&mut client, "CLUSTER IMPORTLINK 1");
    assert_eq!(denial, "-NOPERM CLUSTER IMPORTLINK is for the cluster's own nodes\r\n");
    let mut link = pair.open_import_link(1);
    let other = key_slot(b"b");
    assert_eq!(
        pair.target.run(&mut link, "SET b 1"),
        format!("-ERR slot {} is not being imported\r\n<closed>", other.get())
    );
    let mut link = pair.open_import_link(1);
    pair.target.set_topology(topology(1, false, false));
    pair.target.run_until_idle();
    assert_eq!(link.received(), "<closed>");
    let mut late = pair.target.connect();
    late.send_bytes(b"*3\r\n$4\r\nAUTH\r\n$19\r\ninternal connection\r\n$6\r\nsecret\r\n");
    let reply = pair.target.run(&mut late, "CLUSTER IMPORTLINK 1");
    assert_eq!(reply, "+OK\r\n-TRYAGAIN This node is not importing any slots\r\n");
}

#[test]
fn restarted_migration_clears_the_slot_on_the_target() {
    let mut pair = NodePair::new();
    let mut client = pair.source.connect();
    pair.source.run(&mut client, "SET {moved}old 1\nSET {moved}kept 1");
    for number in 1..=2 {
        pair.begin_export();
        pair.run_until(|state| state.keys_sent == state.keys_total && state.bytes_behind == 0);
        assert_eq!(pair.target.core.keyspace.database(0).slot_len(moved_slot()), 3 - number);
        pair.end_export();
        pair.source.run(&mut client, "DEL {moved}old");
    }
}

#[test]
fn failed_export_reports_its_cause() {
    let error_after = |line: &str, is_at_target: bool| {
        let mut pair = NodePair::new();
        let (mut client, mut target_client) = (pair.source.connect(), pair.target.connect());
        pair.begin_export();
        pair.run_until(|state| state.bytes_behind == 0);
        if is_at_target {
            pair.target.run(&mut target_client, line);
        } else {
            pair.source.run(&mut client, line);
        }
        pair.source.run(&mut client, "SET {moved}a 1");
        let error = pair.run_until(|state| state.error.is_some()).error;
        let is_idle = !pair.source.core.server.stream.is_enabled();
        pair.end_export();
        assert!(is_idle && pair.source.core.server.ownership.export.is_none());
        error.unwrap()
    };
    assert_eq!(
        error_after("CONFIG SET maxmemory 1", true),
        "the target replied with an error: OOM command not allowed when used memory > 'maxmemory'."
    );
    assert_eq!(error_after("FLUSHALL", true), "the target has closed the connection");
    assert_eq!(
        error_after("FLUSHALL", false),
        "all keys were flushed during the migration, so it must be restarted"
    );
}

#[test]
fn write_to_a_large_value_in_transfer_blocks_only_the_writer() {
    let mut pair = NodePair::new();
    let (mut client, mut other) = (pair.source.connect(), pair.source.connect());
    let members: Vec<String> = (0..200_000).map(|member| member.to_string()).collect();
    for chunk in members.chunks(5_000) {
        pair.source.run(&mut client, &format!("SADD {{moved}}large {}", chunk.join(" ")));
    }
    pair.begin_export();
    let Core { keyspace, server, .. } = &mut pair.source.core;
    assert!(!server.write_exported_keys(keyspace, 1_000));
    client.send("SADD {moved}large new");
    pair.source.step();
    let is_blocked =
        pair.source.core.server.clients.others().any(|client| client.session.flag_letters().contains('b'));
    assert!(is_blocked && client.received().is_empty());
    assert_eq!(pair.source.run(&mut other, "SET {moved}small 1"), "+OK\r\n");
    pair.run_until(|state| state.keys_sent == state.keys_total && state.bytes_behind == 0);
    assert_eq!(client.received(), ":1\r\n");
    pair.transfer_ownership();
    let mut target_client = pair.target.connect();
    assert_eq!(
        pair.target.run(&mut target_client, "SCARD {moved}large\nGET {moved}small"),
        ":200001\r\n$1\r\n1\r\n"
    );
}

#[test]
fn migrated_key_keeps_its_idle_time() {
    let mut pair = NodePair::new();
    let (mut client, mut target_client) = (pair.source.connect(), pair.target.connect());
    pair.source.run(&mut client, "SET {moved}old 1");
    let clock = &mut pair.source.core.keyspace.access_clock;
    let access = clock.bits_with_idle_time(5_000);
    let key = pair.source.core.keyspace.hash_key(b"{moved}old");
    pair.source.core.keyspace.database_mut(0).find_mut(&key).unwrap().set_access_bits(access);
    pair.begin_export();
    pair.run_until(|state| state.keys_sent == state.keys_total && state.bytes_behind == 0);
    pair.transfer_ownership();
    let idle = pair.target.run(&mut target_client, "OBJECT IDLETIME {moved}old");
    let idle_s: i64 = idle[1..].trim_end().parse().unwrap();
    assert!((5_000..5_010).contains(&idle_s), "{idle}");
}

#[test]
fn imported_commands_do_not_count_as_processed_commands() {
    let mut pair = NodePair::new();
    let mut client = pair.source.connect();
    pair.source.run(&mut client, "SET {moved}a 1\nSET {moved}b 1");
    let processed = pair.target.core.server.monitoring.stats.commands_processed;
    pair.begin_export();
    pair.run_until(|state| state.keys_sent == state.keys_total && state.bytes_behind == 0);
    // AUTH and CLUSTER IMPORTLINK.
    assert_eq!(pair.target.core.server.monitoring.stats.commands_processed, processed + 2);
    let is_link = |flags: SessionFlags| flags.contains(SessionFlags::SLOT_IMPORT);
    assert!(pair.target.core.server.clients.others().any(|client| is_link(client.session.flags)));
}

#[test]
fn migration_transfers_values_above_the_replica_output_limit() {
    let mut pair = NodePair::new();
    let mut client = pair.source.connect();
    let limits = &mut pair.source.core.server.config.output_limits;
    *limits = limits.updated_from("replica 1mb 0 0").unwrap();
    pair.source.run(&mut client, "SETRANGE {moved}large 5000000 x\nSET {moved}small x");
    pair.begin_export();
    let state =
        pair.run_until(|state| state.error.is_some() || state.keys_sent == 2 && state.bytes_behind == 0);
    assert_eq!(state.error, None);
    let value = "x".repeat(1_500_000);
    let mut rest = format!("*3\r\n$3\r\nSET\r\n$10\r\n{{moved}}new\r\n$1500000\r\n{value}\r\n").into_bytes();
    while !rest.is_empty() {
        let sent = client.send_some(&rest);
        rest.drain(..sent);
        pair.source.run_until_idle();
    }
    let state = pair.run_until(|state| state.error.is_some() || state.bytes_behind == 0);
    assert_eq!(state.error, None);
}

#[test]
fn one_step_of_an_export_is_bounded_by_bytes() {
    const ELEMENT_BYTES: usize = 300 << 10;
    let heads: [&[&[u8]]; 6] = [
        &[b"RPUSH", b"{moved}"],
        &[b"SADD", b"{moved}"],
        &[b"ZADD", b"{moved}", b"1"],
        &[b"HSET", b"{moved}", b"INDEX"],
        &[b"XADD", b"{moved}", b"*", b"field"],
        &[b"SET", b"INDEX"],
    ];
    for head in heads {
        let mut node = Node::standalone();
        for index in 0..40 {
            let (name, element) = (format!("{{moved}}{index}"), vec![index; ELEMENT_BYTES]);
            let args = head.iter().map(|arg| if *arg == b"INDEX" { name.as_bytes() } else { arg });
            node.run_binary(&args.chain([element.as_slice()]).collect::<Vec<_>>());
        }
        let Core { keyspace, server, .. } = &mut node.core;
        let export = Export::new([moved_slot()].into_iter().collect(), keyspace, Policy::NoEviction);
        server.begin_export(keyspace, export);
        let (mut total_bytes, mut is_complete) = (0, false);
        while !is_complete {
            is_complete = server.write_exported_keys(keyspace, 1);
            let before = std::mem::replace(&mut total_bytes, server.export_state().unwrap().bytes_behind);
            assert!(total_bytes - before < 3 * ELEMENT_BYTES as u64, "{}", head[0].escape_ascii());
        }
        assert!(total_bytes > 40 * ELEMENT_BYTES as u64);
    }
}

#[test]
fn write_to_a_large_value_does_not_wait_for_a_target_that_does_not_read() {
    let mut pair = NodePair::new();
    let mut client = pair.source.connect();
    pair.source.run_all(&mut client, &format!("RPUSH {{moved}}large {}\n", "x".repeat(4_000)).repeat(2_000));
    // The walk pauses at 1/64 of `maxmemory`. The value exceeds that and the output limit.
    pair.source.run(&mut client, "CONFIG SET maxmemory 64mb");
    let limits = &mut pair.source.core.server.config.output_limits;
    *limits = limits.updated_from("replica 3mb 0 0").unwrap();
    pair.begin_export();
    let Core { keyspace, server, .. } = &mut pair.source.core;
    assert!(!server.write_exported_keys(keyspace, 1_000));
    client.send("RPUSH {moved}large new");
    assert_eq!(pair.source.wait_for_output(&mut client), ":2001\r\n");
    let state =
        pair.run_until(|state| state.error.is_some() || state.keys_sent == 1 && state.bytes_behind == 0);
    assert_eq!(state.error, None);
    pair.transfer_ownership();
    let mut target_client = pair.target.connect();
    assert_eq!(pair.target.run(&mut target_client, "LLEN {moved}large"), ":2001\r\n");
}
