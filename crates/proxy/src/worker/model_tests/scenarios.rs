//! Scripted faults that few seeds produce. A seed's events change with the proxy, so a seed is no regression test.

use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;

use super::cluster::Cluster;
use super::dice::Dice;
use super::node_link::Fault;
use super::port::Port;
use super::{START_US, port_options};
use crate::Purpose;

const STEP_US: u64 = 10_000;
/// These numbers of steps take more and less time than the port's timeout.
const TIMEOUT_STEPS: usize = 700;
const FEW_STEPS: usize = 50;

/// One client of a port. With two shards, the hash tag 1 belongs to shard 0, and the tag 0 to shard 1.
struct Scenario {
    cluster: Cluster,
    port: Port,
    /// The port that passes its clients to `port`.
    predecessor: Option<Port>,
    client: UnixStream,
    dice: Dice,
    now_us: u64,
    is_closed: bool,
}

impl Scenario {
    /// Connects the client to a cache port, and then makes the last shard faulty.
    fn new(shards_count: usize, fault: Fault) -> Self {
        let mut scenario = Self::connect(Purpose::Cache, shards_count);
        scenario.cluster.set_fault(shards_count - 1, fault, u64::MAX);
        scenario.exchange("", FEW_STEPS);
        scenario
    }

    fn connect(purpose: Purpose, shards_count: usize) -> Self {
        let is_sharded = purpose != Purpose::Redis;
        let cluster = Cluster::new(shards_count, is_sharded);
        let port = Port::new(port_options(purpose, is_sharded, false), cluster.routes(), START_US);
        let client = port.connect();
        client.set_nonblocking(true).unwrap();
        let mut scenario = Self {
            cluster,
            port,
            predecessor: None,
            client,
            dice: Dice::new(0),
            now_us: START_US,
            is_closed: false,
        };
        assert_eq!(scenario.exchange("GET {1}:1:1:0\r\n", FEW_STEPS), "$6\r\n1:0:0:\r\n");
        scenario
    }

    /// Continues with another client, and returns the previous one.
    fn switch_client(&mut self, client: UnixStream) -> UnixStream {
        client.set_nonblocking(true).unwrap();
        std::mem::replace(&mut self.client, client)
    }

    fn restart_proxy(&mut self) {
        let successor = Port::new(self.port.shared.options, self.cluster.routes(), self.now_us);
        self.predecessor.insert(std::mem::replace(&mut self.port, successor)).stop(true);
    }

    /// Sends requests, and returns the bytes that arrive within `steps_count` steps.
    fn exchange(&mut self, requests: &str, steps_count: usize) -> String {
        self.client.write_all(requests.as_bytes()).unwrap();
        let mut received = Vec::new();
        for _ in 0..steps_count {
            self.now_us += STEP_US;
            if let Some(predecessor) = &mut self.predecessor {
                predecessor.step(self.now_us);
                predecessor.pass_clients(&self.port);
            }
            self.port.step(self.now_us);
            self.cluster.step(&mut self.dice, self.now_us);
            let result = self.client.read_to_end(&mut received);
            self.is_closed = !result.is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        }
        String::from_utf8(received).unwrap()
    }
}

#[test]
fn next_response_does_not_complete_a_failed_streamed_array() {
    let mut scenario = Scenario::new(2, Fault::Full);
    let received = scenario.exchange("MGET {1}:1:2:1000000 {0}:1:3:0\r\nQUIT\r\n", TIMEOUT_STEPS);
    assert!(scenario.is_closed && received.starts_with("*2\r\n") && received.ends_with("xx\r\n"));
}

#[test]
fn split_write_is_not_refused_if_only_one_shard_is_at_maxclients() {
    let reply = Scenario::new(2, Fault::Full).exchange("MSET {1}:1:2:0 v {0}:1:3:0 v\r\n", TIMEOUT_STEPS);
    assert!(reply.starts_with("-NOACK") && reply.contains("only on other shards"), "{reply}");
}

#[test]
fn no_request_follows_a_state_change_that_fails_at_maxclients() {
    for change in ["SELECT 1", "AUTH password", "WATCH {1}:1:2:0", "SUBSCRIBE channel:1"] {
        let mut scenario = Scenario::new(1, Fault::Full);
        let received = scenario.exchange(&format!("{change}\r\nQUIT\r\n"), TIMEOUT_STEPS);
        assert_eq!((&received[..], scenario.is_closed), ("-ERR max number of clients reached\r\n", true));
    }
}

#[test]
fn write_does_not_overtake_an_earlier_one_whose_ask_redirect_fails() {
    // The migration is cancelled after the first redirect, so its target rejects the write.
    for steps_count in 1..10 {
        let mut scenario = Scenario::new(2, Fault::Full);
        let redirect = Fault::Asks(scenario.cluster.routes()[0].address);
        scenario.cluster.set_fault(1, redirect, scenario.now_us + steps_count * STEP_US);
        let received = scenario.exchange("GETSET {0}:1:2:0 v\r\nGETSET {0}:1:3:0 v\r\n", FEW_STEPS);
        assert_eq!(received, "$6\r\n2:0:0:\r\n$6\r\n3:0:2:\r\n");
    }
}

#[test]
fn lost_link_causes_no_invalidation_after_the_client_has_left_resp3() {
    // The reply to HELLO must arrive together with the rejection, which depends on the seed.
    for seed in 0..10 {
        let mut scenario = Scenario::connect(Purpose::Redis, 1);
        scenario.dice = Dice::new(seed);
        scenario.cluster.set_fault(0, Fault::Asks(scenario.cluster.routes()[0].address), u64::MAX);
        scenario.exchange("HELLO 3\r\nCLIENT TRACKING ON\r\n", FEW_STEPS);
        assert_eq!(scenario.exchange("HELLO 2\r\nGET {1}:1:2:0\r\n", FEW_STEPS), "%0\r\n");
    }
}

#[test]
fn write_is_uncertain_if_the_reply_to_the_handshake_is_lost() {
    let mut scenario = Scenario::new(1, Fault::LosesReplies);
    let reply = scenario.exchange("GETSET {1}:1:2:0 v\r\n", TIMEOUT_STEPS);
    assert!(scenario.cluster.data.executed.contains(&2) && reply.starts_with("-NOACK"), "{reply}");
}

#[test]
fn message_is_published_once_if_the_reply_to_the_handshake_is_lost() {
    let mut scenario = Scenario::new(1, Fault::LosesReplies);
    assert_eq!(scenario.exchange("PUBLISH {1}:1:2:0 m\r\n", FEW_STEPS), "");
    scenario.cluster.set_fault(0, Fault::LosesReplies, 0);
    assert_eq!(scenario.exchange("", FEW_STEPS), ":2\r\n");
}

#[test]
fn lost_reply_to_a_message_is_an_error_if_the_primary_has_not_changed() {
    let mut scenario = Scenario::connect(Purpose::Cache, 1);
    assert_eq!(scenario.exchange("PUBLISH {1}:1:2:0 m\r\n", FEW_STEPS), ":2\r\n");
    scenario.cluster.lose_replies();
    assert_eq!(scenario.exchange("PUBLISH {1}:1:3:0 m\r\n", FEW_STEPS), "");
    scenario.cluster.set_fault(0, Fault::LosesReplies, 0);
    let received = scenario.exchange("", FEW_STEPS);
    assert!(received.starts_with("-NOACK The reply was lost"), "{received}");
}

#[test]
fn pipelined_messages_are_not_sent_to_a_primary_that_has_already_failed() {
    let mut scenario = Scenario::connect(Purpose::Redis, 1);
    scenario.cluster.set_fault(0, Fault::LosesReplies, u64::MAX);
    let pipeline =
        "GETSET {1}:1:2:0 v\r\nPUBLISH {1}:1:3:0 m\r\nGETSET {1}:1:4:0 v\r\nPUBLISH {1}:1:5:0 m\r\n";
    assert_eq!(scenario.exchange(pipeline, FEW_STEPS), "");
    scenario.cluster.set_fault(0, Fault::LosesReplies, 0);
    assert_eq!(scenario.exchange("", FEW_STEPS), "$6\r\n2:0:0:\r\n:3\r\n$6\r\n4:0:2:\r\n:5\r\n");
}

#[test]
fn first_login_gets_one_error_while_the_primary_is_unavailable() {
    let mut scenario = Scenario::connect(Purpose::Redis, 1);
    scenario.cluster.set_fault(0, Fault::LosesReplies, u64::MAX);
    scenario.client = scenario.port.connect();
    scenario.client.set_nonblocking(true).unwrap();
    let received = scenario.exchange("AUTH password\r\nGET {1}:1:2:0\r\n", TIMEOUT_STEPS);
    assert!(received.starts_with("-CLUSTERDOWN") && received.lines().count() == 1, "{received}");
    assert!(scenario.is_closed);
}

#[test]
fn request_that_waits_for_the_disk_does_not_delay_the_reads_of_other_clients() {
    for (request, reply) in
        [("GETSET {1}:2:3:0 v\r\n", "$6\r\n3:0:0:\r\n"), ("GET {0}:2:3:0\r\n", "$6\r\n3:0:0:\r\n")]
    {
        let mut scenario = Scenario::new(1, Fault::StalledDisk);
        let reader = scenario.switch_client(scenario.port.connect());
        assert_eq!(scenario.exchange(request, FEW_STEPS), "");
        let waiter = scenario.switch_client(reader);
        assert_eq!(scenario.exchange("GET {1}:1:4:0\r\n", FEW_STEPS), "$6\r\n4:0:0:\r\n");
        scenario.switch_client(waiter);
        scenario.cluster.set_fault(0, Fault::StalledDisk, 0);
        assert_eq!(scenario.exchange("", FEW_STEPS), reply);
    }
}

#[test]
fn write_that_waits_for_its_key_does_not_delay_the_writes_of_other_clients() {
    let mut scenario = Scenario::new(1, Fault::HeldKeys);
    let other = scenario.switch_client(scenario.port.connect());
    assert_eq!(scenario.exchange("GETSET {0}:2:3:0 v\r\nGET {0}:2:4:0\r\n", FEW_STEPS), "");
    let waiter = scenario.switch_client(other);
    assert_eq!(scenario.exchange("GETSET {1}:1:5:0 v\r\n", FEW_STEPS), "$6\r\n5:0:0:\r\n");
    scenario.switch_client(waiter);
    scenario.cluster.set_fault(0, Fault::HeldKeys, 0);
    assert_eq!(scenario.exchange("", FEW_STEPS), "$6\r\n3:0:0:\r\n$6\r\n4:0:3:\r\n");
}

const READS_AND_WRITES: &str =
    "GET {1}:1:2:0\r\nGETSET {1}:1:3:0 v\r\nGET {1}:1:4:0\r\nGETSET {1}:1:5:0 v\r\n";
/// The reads have run, but a later write has replaced each value.
const THEIR_REPLIES: &str = "-NOACK The value has changed\r\n$6\r\n3:0:0:\r\n\
    -NOACK The value has changed\r\n$6\r\n5:0:3:\r\n";

#[test]
fn retried_reads_fail_instead_of_returning_the_results_of_later_writes() {
    for purpose in [Purpose::Redis, Purpose::Cache] {
        let mut scenario = Scenario::connect(purpose, 1);
        scenario.cluster.set_fault(0, Fault::LosesReplies, u64::MAX);
        scenario.exchange("", FEW_STEPS);
        assert_eq!(scenario.exchange(READS_AND_WRITES, FEW_STEPS), "");
        assert!(scenario.cluster.data.executed.contains(&5));
        scenario.cluster.set_fault(0, Fault::LosesReplies, 0);
        assert_eq!(scenario.exchange("", FEW_STEPS), THEIR_REPLIES);
    }
}

#[test]
fn client_is_passed_to_the_successor_only_after_its_recorded_reads() {
    for purpose in [Purpose::Redis, Purpose::Cache] {
        let mut scenario = Scenario::connect(purpose, 1);
        scenario.cluster.set_fault(0, Fault::LosesReplies, u64::MAX);
        scenario.exchange("", FEW_STEPS);
        assert_eq!(scenario.exchange(READS_AND_WRITES, FEW_STEPS), "");
        scenario.restart_proxy();
        assert_eq!(scenario.exchange("", 3 * FEW_STEPS), "");
        assert_eq!(scenario.port.shared.connected_clients(), 0);
        scenario.cluster.set_fault(0, Fault::LosesReplies, 0);
        assert_eq!(scenario.exchange("", FEW_STEPS), THEIR_REPLIES);
        assert_eq!((scenario.is_closed, scenario.port.shared.connected_clients()), (false, 1));
    }
}
