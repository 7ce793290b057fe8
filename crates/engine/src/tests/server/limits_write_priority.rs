//! Tests of `limits::write_priority` and `limits::host_memory` on a running node.
//!
//! Memory usage is counted per process, so `tests/packages/test_job_queue_full_port.py` covers `maxmemory`.

use pycluster_commands::testing::Node;
use pycluster_server::Core;
use pycluster_server::limits::host_memory::record_measurement;
use pycluster_system::spare_memory::SpareMemory;

use crate::testing::TestServer;

const MIB: u64 = 1 << 20;
const RESERVE_BYTES: u64 = 64 * MIB;

/// Makes the node's host have `available_mib` left, with a reserve of 64 MiB.
fn measure(core: &mut Core, available_mib: u64) {
    let memory = SpareMemory { available_bytes: available_mib * MIB, reserve_bytes: RESERVE_BYTES };
    record_measurement(&core.keyspace, &mut core.server, memory);
}

fn redis_port() -> Node {
    let mut node = Node::standalone();
    node.core.server.ownership.is_member = true;
    node
}

/// Returns whether a command, or a transaction of several lines, is refused with OOM.
fn is_refused(node: &mut Node, lines: &str) -> bool {
    let replies: String = lines.lines().map(|line| node.run(line)).collect();
    assert!(replies.contains("OOM") || !replies.starts_with('-'), "{lines}: {replies}");
    replies.contains("OOM")
}

const NEW_JOBS: [&str; 6] = [
    "LPUSH celery job",
    "MULTI\nHSET job data x\nRPUSH queue job\nEXEC",
    "MULTI\nHSET rq:job:new data x\nZADD rq:scheduled:default 1 new\nEXEC",
    "EVAL return 2 bull:q:meta bull:q:id",
    "MULTI\nEVAL return 2 bull:q:meta bull:q:id\nEXEC",
    "EVAL return 1 dramatiq enqueue 1 default producer 1 1 0 1 id {}",
];
const FOLLOW_UP_JOBS: [&str; 1] = ["EVAL return 1 dramatiq enqueue 1 default.DQ worker 1 1 0 1 id {}"];
const NORMAL_WRITES: [&str; 6] = [
    "SET result x",
    "HSET rq:job:old status started",
    "LMOVE queue wip LEFT RIGHT",
    "MULTI\nRPUSH queue job\nZREM rq:scheduled:default job\nEXEC",
    "EVAL redis.call('set','a','b') 3 bull:q:meta bull:q:id bull:q:repeat",
    "EVAL redis.call('set','a','b') 1 dramatiq enqueue 1 default producer 1 1 0 1 id {\"retries\":1}",
];
const FETCHED_JOBS: [&str; 1] = ["MULTI\nZADD unacked_index 1 tag\nHSET unacked tag job\nEXEC"];

/// Checks that the lowest `count` priorities are refused, and that reads and deletions work.
fn assert_refuses(node: &mut Node, count: usize) {
    let priorities: [&[&str]; 4] = [&NEW_JOBS, &FOLLOW_UP_JOBS, &NORMAL_WRITES, &FETCHED_JOBS];
    for (rank, requests) in priorities.into_iter().enumerate() {
        for request in requests {
            assert_eq!(is_refused(node, request), rank < count, "{count} priorities: {request}");
        }
    }
    for request in ["GET result", "DEL result rq:job:new", "RPOP celery", "EVAL redis.call('del','a') 0"] {
        assert!(!is_refused(node, request), "{request}");
    }
}

fn port_with_jobs() -> Node {
    let mut node = redis_port();
    node.run("HSET rq:job:old data x");
    node.run("SADD dramatiq:__acks__.worker.default id");
    node
}

#[test]
fn redis_port_refuses_new_jobs_first_as_its_host_approaches_the_reserve() {
    let mut node = port_with_jobs();
    for (available_mib, count) in [(100, 0), (90, 1), (70, 2), (60, 3), (30, 4), (100, 1), (110, 0)] {
        measure(&mut node.core, available_mib);
        assert_refuses(&mut node, count);
    }
}

#[test]
fn sharded_node_refuses_all_writes_on_a_full_host_unless_it_has_maxmemory() {
    let mut node = Node::cluster_member();
    node.core = TestServer::cluster_member(16_384).core;
    node.run("SET old v");
    measure(&mut node.core, 90);
    for request in ["SET k v", "HSET unacked tag job", "EVAL redis.call('set','k','v') 1 k"] {
        let reply = node.run(request);
        assert!(
            reply.starts_with("-OOM") && reply.contains("--cache") && reply.contains("--maxmemory"),
            "{reply}"
        );
    }
    node.expect(&[("GETORLOCK k lock 100", "$-1\r\n"), ("GET old", "$1\r\nv\r\n"), ("DEL old", ":1\r\n")]);
    assert!(node.run("INFO memory").contains("host_memory:refusing_writes"));
    node.expect(&[("CONFIG SET maxmemory 100gb", "+OK\r\n"), ("SET k v", "+OK\r\n")]);
}

#[test]
fn value_that_exceeds_the_spare_memory_is_refused() {
    let mut node = redis_port();
    measure(&mut node.core, 164);
    assert!(is_refused(&mut node, "SETRANGE k 60000000 x"));
    assert!(!is_refused(&mut node, "SETRANGE k 2000000 x"));
}

#[test]
fn primary_refuses_writes_that_the_host_of_a_replica_has_no_memory_for() {
    let mut host = TestServer::standalone();
    let Core { keyspace, server, .. } = &mut host.core;
    server.create_backlog(keyspace);
    let (mut client, mut replica) = (host.connect(), host.connect());
    let (id, start) = (host.core.server.replication.history.id.clone(), host.core.server.stream.log.end());
    host.run(&mut replica, "REPLCONF listening-port 7001 ip-address there");
    assert!(host.run(&mut replica, &format!("PSYNC {id} {}", start + 1)).starts_with("+CONTINUE"));
    host.run(&mut client, &format!("SET k {}", "v".repeat(1_000)));
    let end = host.core.server.stream.log.end();

    // The replica's own acknowledgement, with 500 bytes more than new jobs need.
    let mut other = redis_port();
    let memory = SpareMemory { available_bytes: 96 * MIB + 500, reserve_bytes: RESERVE_BYTES };
    record_measurement(&other.core.keyspace, &mut other.core.server, memory);
    replica.send_bytes(&other.core.server.encode_ack());
    host.run_until_idle();
    measure(&mut host.core, 1_000);
    let error = host.core.server.memory.host.error();
    assert!(host.core.server.memory.host.is_short(), "the replica has yet to apply 1,000 bytes");
    assert!(error.as_bytes().starts_with(b"OOM command not allowed when a replica's host"));

    replica.send(&format!("REPLCONF ACK {end} pycluster-available {} pycluster-reserve 64", 200 * MIB));
    host.run_until_idle();
    measure(&mut host.core, 1_000);
    assert!(!host.core.server.memory.host.is_short());
}
