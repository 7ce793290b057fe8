//! Tests that an idle node sleeps instead of spinning, whatever workload came before.

use std::time::{Duration, Instant};

use pycluster_resp::slot::SLOT_COUNT;
use pycluster_testing::TempDir;

use crate::testing::{TestClient, TestServer};

/// Housekeeping ticks per second.
const HZ: i64 = 500;
/// The number of event-loop iterations to time.
const TIMED_ITERATIONS: u32 = 25;
/// Long enough for every deadline in the workloads to pass.
const SETTLE_TIME: Duration = Duration::from_millis(1_050);

/// A node that has run a workload, with its clients still connected.
struct Scenario {
    name: &'static str,
    host: TestServer,
    _clients: Vec<TestClient>,
}

impl Scenario {
    /// Runs a workload on `host`: each item of `clients` holds the commands of one client, and the clients
    /// run in order.
    fn run(name: &'static str, mut host: TestServer, clients: &[&str]) -> Self {
        host.core.server.config.hz = HZ;
        host.core.server.config.replication.ack_timeout_ms = 5;
        let settings = [("enable-debug-command", "yes")];
        host.core.server.config.set_at_start(settings).expect("enable-debug-command is a valid setting");
        let mut send = |lines: &&str| {
            let mut wire = host.connect();
            host.run(&mut wire, lines);
            wire
        };
        let clients = clients.iter().map(&mut send).collect();
        Self { name, host, _clients: clients }
    }
}

/// Named workloads for a standalone node.
const WORKLOADS: &[(&str, &[&str])] = &[
    ("nothing", &[]),
    ("keys", &["SET k v\nGET k\nSET gone v PX 5\nHSETEX h PX 5 FIELDS 1 f v\nDEL k"]),
    ("a blocking command that timed out", &["BLPOP k 0.01\nXREAD BLOCK 5 STREAMS s $"]),
    ("a blocking command that was served", &["BLPOP k 0.5", "RPUSH k v"]),
    ("commands that are still blocked", &["BLPOP k 0", "XREAD BLOCK 0 STREAMS s $", "WAIT 1 0"]),
    ("WAIT", &["SET k v\nWAIT 1 5", "WAIT 1 500\nPING", "CLIENT UNBLOCK 2"]),
    ("an unacknowledged write", &["CLIENT CONSISTENCY ACKNOWLEDGED 1\nSET k v\nSET k w"]),
    ("a pause", &["CLIENT PAUSE 5", "SET k v"]),
    ("a sleeping client", &["DEBUG SLEEP 0.005"]),
    (
        "messages",
        &["SUBSCRIBE a\nPSUBSCRIBE b*\nSSUBSCRIBE c", "MONITOR", "PUBLISH a x\nPUBLISH bb x\nSPUBLISH c x"],
    ),
    ("a transaction", &["WATCH k\nMULTI\nSET k v\nBLPOP l 1\nEXEC\nWATCH k\nMULTI"]),
    ("killed clients", &["BLPOP k 0", "SUBSCRIBE a", "CLIENT KILL ID 1\nCLIENT KILL ID 2\nQUIT"]),
    ("unread replies", &["SETRANGE k 900000 x", "GET k\nGET k\nGET k\nGET k\nGET k\nGET k"]),
    ("a replica that does not read", &["SETRANGE k 900000 x", "SYNC", "SET k v"]),
    (
        "out of memory",
        &["CONFIG SET maxmemory-policy volatile-lru\nSET k v\nCONFIG SET maxmemory 1\nSET l v"],
    ),
    (
        "deleted and flushed keys",
        &["DEBUG POPULATE 5000\nDEL key:1\nFLUSHALL\nDEBUG POPULATE 5000\nFLUSHALL SYNC"],
    ),
];

/// Returns the scenarios that need more setup than client commands.
fn extra_scenarios(scratch: &TempDir) -> Vec<Scenario> {
    let in_scratch = || {
        let mut host = TestServer::standalone();
        host.core.server.config.dir = scratch.path().display().to_string();
        host
    };
    let append = "CONFIG SET appendfsync always appendonly yes\nSET k v\nBGREWRITEAOF";
    let mut subscribed =
        Scenario::run("a subscription in a cluster", TestServer::cluster_member(SLOT_COUNT), &[]);
    let acknowledge_all = |host: &mut TestServer| {
        let announcements = &mut host.core.server.pubsub.announcements;
        while let Some(batch) = announcements.take_batch() {
            announcements.acknowledge(batch.number);
        }
    };
    subscribed.host.core.server.pubsub.announcements.announce_all();
    acknowledge_all(&mut subscribed.host);
    let mut wire = subscribed.host.connect();
    subscribed.host.run(&mut wire, "SUBSCRIBE a\nSSUBSCRIBE s");
    acknowledge_all(&mut subscribed.host);
    subscribed.host.run_until_idle();
    subscribed._clients.push(wire);
    let mut ended = Scenario::run("a half-closed client", TestServer::standalone(), &["SETRANGE k 900000 x"]);
    let mut wire = ended.host.connect();
    wire.send("GET k\nGET k\nGET k\nGET k");
    wire.shutdown_write();
    ended.host.run_until_idle();
    ended._clients.push(wire);
    vec![
        Scenario::run("a save", in_scratch(), &["SET k v\nSAVE\nBGSAVE"]),
        Scenario::run("an append-only file", in_scratch(), &[append]),
        subscribed,
        ended,
    ]
}

#[test]
fn idle_node_wakes_no_more_often_than_its_timer_ticks() {
    let scratch = TempDir::new();
    let mut all: Vec<Scenario> = WORKLOADS
        .iter()
        .map(|(name, clients)| Scenario::run(name, TestServer::standalone(), clients))
        .collect();
    all.extend(extra_scenarios(&scratch));
    // Let the deadlines of all nodes pass concurrently.
    let start = Instant::now();
    while start.elapsed() < SETTLE_TIME {
        all.iter_mut().for_each(|scenario| scenario.host.wait());
    }
    let interval = Duration::from_millis(1_000 / HZ as u64);
    let spinning = all.iter_mut().filter_map(|scenario| {
        let start = Instant::now();
        (0..TIMED_ITERATIONS).for_each(|_| scenario.host.wait());
        let elapsed = start.elapsed();
        // Missed ticks are coalesced, so a busy machine can only make this take longer.
        (elapsed < interval * (TIMED_ITERATIONS - 1) * 3 / 4)
            .then(|| format!("{}: {elapsed:?}", scenario.name))
    });
    let spinning: Vec<String> = spinning.collect();
    assert!(
        spinning.is_empty(),
        "{TIMED_ITERATIONS} event-loop iterations finished too quickly after {spinning:#?}"
    );
}
