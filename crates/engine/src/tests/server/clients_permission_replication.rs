//! Tests of `server::clients::permission::replication` on a running node.

use pycluster_commands::testing::Node;

#[test]
fn replica_rejects_writes_and_serves_stale_data_only_if_configured() {
    let mut node = Node::standalone();
    node.run("SET k v");
    node.core.set_primary("there", 1);
    let read_only = "-READONLY You can't write against a read only replica.\r\n";
    node.expect(&[
        ("SET k w", read_only),
        ("GET k", "$1\r\nv\r\n"),
        ("CONFIG SET replica-serve-stale-data no", "+OK\r\n"),
        ("GET k", "-MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.\r\n"),
        ("CONFIG SET replica-serve-stale-data yes replica-read-only no", "+OK\r\n"),
        ("SET k w", "+OK\r\n"),
    ]);
}

#[test]
fn transaction_on_stale_replica_requires_all_commands_to_allow_stale() {
    let mut node = Node::standalone();
    node.run("CONFIG SET replica-serve-stale-data no");
    node.expect(&[("MULTI", "+OK\r\n"), ("PING", "+QUEUED\r\n")]);
    node.core.set_primary("there", 1);
    node.expect(&[
        (
            "EXEC",
            "-EXECABORT Transaction discarded because of: MASTERDOWN Link with MASTER is down and \
                 replica-serve-stale-data is set to 'no'.\r\n",
        ),
        ("MULTI", "+OK\r\n"),
        ("CONFIG GET port", "+QUEUED\r\n"),
        ("EXEC", "*1\r\n*2\r\n$4\r\nport\r\n$1\r\n0\r\n"),
    ]);
}

#[test]
fn writes_are_rejected_below_min_replicas_to_write() {
    let mut node = Node::standalone();
    node.expect(&[
        ("CONFIG SET min-replicas-to-write 1", "+OK\r\n"),
        ("SET k w", "-NOREPLICAS Not enough good replicas to write.\r\n"),
        ("GET k", "$-1\r\n"),
        ("MULTI", "+OK\r\n"),
        ("SET k w", "-NOREPLICAS Not enough good replicas to write.\r\n"),
        ("EXEC", "-EXECABORT Transaction discarded because of previous errors.\r\n"),
    ]);
}
