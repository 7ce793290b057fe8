//! Tests of `server::loading` on a running node.

use pycluster_commands::testing::Node;
use pycluster_server::Core;
use pycluster_server::server::{Job, LoadError, Progress};
use pycluster_store::keyspace::{NewExpiry, NewValue};

/// A job that stores one key per step, for the given number of steps.
struct FakeLoadJob(u64);

impl Job for FakeLoadJob {
    fn step(&mut self, core: &mut Core) -> Result<bool, LoadError> {
        let name = self.0.to_string();
        let key = core.keyspace.hash_key(name.as_bytes());
        core.keyspace.database_mut(0).set(&key, NewValue::Int(1), NewExpiry::None);
        self.0 -= 1;
        Ok(self.0 == 0)
    }

    fn progress(&self) -> Progress {
        Progress { total_bytes: 100, loaded_bytes: 100 - self.0, ..Progress::default() }
    }
}

#[test]
fn data_commands_get_loading_error_until_the_load_finishes() {
    let mut node = Node::standalone();
    let loading = "-LOADING Valkey is loading the dataset in memory\r\n";
    let now = node.core.server.now;
    node.core.server.persistence.loading.begin(Box::new(FakeLoadJob(100)), now);
    node.expect(&[("GET 1", loading), ("PING", loading), ("MULTI", "+OK\r\n"), ("GET 1", loading)]);
    node.expect(&[("EXEC", "-EXECABORT Transaction discarded because of previous errors.\r\n")]);
    let info = node.run("INFO persistence");
    assert!(info.contains("\r\nloading:1\r\n") && info.contains("\r\nloading_total_bytes:100\r\n"));
    assert!(info.contains("\r\nloading_loaded_perc:0.00\r\n"), "{info}");
    while node.core.run_load_slice() {}
    node.expect(&[("GET 1", "$1\r\n1\r\n"), ("DBSIZE", ":100\r\n")]);
    assert!(node.run("INFO persistence").contains("\r\nloading:0\r\n"));
}

#[test]
fn switching_compression_off_needs_force_until_the_load_finishes() {
    let mut node = Node::standalone();
    node.expect(&[("CONFIG SET value-compression yes", "+OK\r\n")]);
    let now = node.core.server.now;
    node.core.server.persistence.loading.begin(Box::new(FakeLoadJob(100)), now);
    let refusal = node.run("CONFIG SET value-compression no");
    assert!(refusal.contains("has not loaded all its data") && refusal.contains("no FORCE"), "{refusal}");
    assert!(node.run("INFO memory").contains("value_compression:yes\r\n"));
    node.expect(&[
        ("CONFIG SET value-compression no FORCE", "+OK\r\n"),
        ("CONFIG SET value-compression yes", "+OK\r\n"),
    ]);
    while node.core.run_load_slice() {}
    node.expect(&[("CONFIG SET value-compression no", "+OK\r\n")]);
}
