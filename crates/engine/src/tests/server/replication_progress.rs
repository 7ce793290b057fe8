//! Tests of `replication::progress` on a running node.

use pycluster_server::Core;
use pycluster_server::replication::ReplicationEvent;
use pycluster_system::clock::Now;

use crate::testing::{TestClient, TestServer};

/// A primary whose clock the test controls.
struct Primary {
    host: TestServer,
    client: TestClient,
    now_us: u64,
}

impl Primary {
    fn new() -> Self {
        let mut host = TestServer::standalone();
        let Core { keyspace, server, .. } = &mut host.core;
        server.create_backlog(keyspace);
        // Run an hour ahead, so that ticks of the real timer have no effect.
        let (client, now_us) = (host.connect(), Now::read().monotonic_us + 3_600_000_000);
        host.core.server.replication.progress.last_tick_us = now_us;
        let mut primary = Self { host, client, now_us };
        primary.advance_ms(100);
        primary
    }

    /// Connects a replica that has the complete stream.
    fn connect(&mut self, run_id: &str) -> TestClient {
        let end = self.host.core.server.stream.log.end();
        self.connect_at(run_id, end)
    }

    /// Connects a replica that has the stream up to `offset`.
    fn connect_at(&mut self, run_id: &str, offset: u64) -> TestClient {
        let mut wire = self.host.connect();
        let id = self.host.core.server.replication.history.id.clone();
        self.host.run(&mut wire, &format!("REPLCONF pycluster-run {run_id}"));
        let reply = self.host.run(&mut wire, &format!("PSYNC {id} {}", offset + 1));
        assert!(reply.starts_with("+CONTINUE"), "{reply}");
        self.acknowledge(&mut wire, offset);
        wire
    }

    fn acknowledge(&mut self, wire: &mut TestClient, offset: u64) {
        wire.send(&format!("REPLCONF ACK {offset}"));
        self.host.run_until_idle();
    }

    /// Writes a key and returns the new end offset of the stream.
    fn write(&mut self) -> u64 {
        assert_eq!(self.host.run(&mut self.client, "SET k v"), "+OK\r\n");
        self.host.core.server.stream.log.end()
    }

    fn advance_ms(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds / 100 {
            self.now_us += 100_000;
            self.host.core.server.now.monotonic_us = self.now_us;
            let server = &mut self.host.core.server;
            let (replication, clients, log) =
                (&mut server.replication, &mut server.clients, &server.stream.log);
            replication.update_progress(clients, log, server.config.hz, self.now_us);
        }
    }

    fn up_to_date(&self) -> String {
        String::from_utf8(self.host.core.server.replication.progress.up_to_date().join(&b' ')).unwrap()
    }

    fn take_set_changed_event(&mut self) -> bool {
        self.host.core.server.replication.take_events().contains(&ReplicationEvent::UpToDateSetChanged)
    }
}

#[test]
fn replica_is_up_to_date_while_it_lags_at_most_one_second() {
    let mut primary = Primary::new();
    primary.write();
    primary.advance_ms(2_000);
    let mut replica = primary.connect("r");
    assert_eq!((primary.up_to_date().as_str(), primary.take_set_changed_event()), ("r", true));
    let end = primary.write();
    primary.advance_ms(1_000);
    assert_eq!((primary.up_to_date().as_str(), primary.take_set_changed_event()), ("r", false));
    primary.advance_ms(200);
    assert_eq!((primary.up_to_date().as_str(), primary.take_set_changed_event()), ("", true));
    assert_eq!(
        (
            primary.host.core.server.count_good_replicas(),
            primary.host.core.server.replication.count_acknowledged(&primary.host.core.server.clients, 0)
        ),
        (0, 0)
    );
    let info = primary.host.run(&mut primary.client, "INFO replication");
    assert!(info.contains("\r\nslave0_behind:seconds=0,bytes="), "{info}");
    primary.acknowledge(&mut replica, end - 1);
    assert_eq!(primary.up_to_date(), "");
    primary.acknowledge(&mut replica, end);
    assert_eq!((primary.up_to_date().as_str(), primary.take_set_changed_event()), ("r", true));
    assert_eq!(
        (
            primary.host.core.server.count_good_replicas(),
            primary.host.core.server.replication.count_acknowledged(&primary.host.core.server.clients, 0)
        ),
        (1, 1)
    );
}

#[test]
fn reconnecting_does_not_make_a_lagging_replica_up_to_date() {
    let mut primary = Primary::new();
    let replica = primary.connect("r");
    primary.write();
    drop(replica);
    primary.host.run_until_idle();
    primary.advance_ms(1_000);
    assert_eq!(
        (primary.up_to_date().as_str(), primary.host.core.server.replication.replicas.len()),
        ("r", 0)
    );
    let _replica = primary.connect_at("r", 0);
    primary.advance_ms(200);
    assert_eq!((primary.up_to_date().as_str(), primary.host.core.server.replication.replicas.len()), ("", 1));
}

#[test]
fn silent_replica_is_not_up_to_date_even_without_writes() {
    let mut primary = Primary::new();
    let mut replica = primary.connect("r");
    drop(primary.connect("gone"));
    primary.host.run_until_idle();
    assert_eq!(primary.up_to_date(), "gone r");
    primary.advance_ms(2_000);
    primary.acknowledge(&mut replica, 0);
    primary.advance_ms(1_500);
    assert_eq!(primary.up_to_date(), "r");
    primary.advance_ms(2_000);
    assert_eq!(primary.up_to_date(), "");
}

#[test]
fn getack_is_sent_only_while_writes_are_unacknowledged() {
    let mut primary = Primary::new();
    let mut replica = primary.connect("r");
    let getack_count = |primary: &mut Primary, replica: &mut TestClient| {
        primary.advance_ms(1_000);
        primary.host.run_until_idle();
        replica.received().matches("GETACK").count()
    };
    assert_eq!(getack_count(&mut primary, &mut replica), 0);
    let end = primary.write();
    assert_eq!(getack_count(&mut primary, &mut replica), 1);
    assert!(primary.host.core.server.stream.log.end() > end);
    assert_eq!(getack_count(&mut primary, &mut replica), 1);
    primary.acknowledge(&mut replica, end);
    assert_eq!(getack_count(&mut primary, &mut replica), 0);
    assert_eq!(primary.up_to_date(), "r");
}

#[test]
fn stalled_primary_does_not_mark_its_replicas_as_lagging() {
    let mut primary = Primary::new();
    let _replica = primary.connect("r");
    primary.write();
    primary.now_us += 60_000_000;
    primary.advance_ms(500);
    assert_eq!(primary.up_to_date(), "r");
}
