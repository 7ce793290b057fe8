//! Tests of `keyspace::expire_fields` on a running node.

use pycluster_commands::testing::Node;

#[test]
fn hash_has_one_field_expiry_entry_until_it_is_removed() {
    let mut node = Node::standalone();
    for line in [
        "HSETEX removed PX 100000 FIELDS 1 f v",
        "HSETEX replaced PX 100000 FIELDS 1 f v",
        "HSETEX renamed PX 100000 FIELDS 1 f v",
        "HSETEX earlier PX 100000 FIELDS 2 f v g v",
        "HPEXPIRE earlier 50000 FIELDS 1 f",
        "HPEXPIRE earlier 40000 FIELDS 1 g",
        "DEL removed",
        "SET replaced v",
        "RENAME renamed other",
        "COPY other copied",
    ] {
        assert!(!node.run(line).starts_with('-'), "{line}");
    }
    node.core.tick();
    let keyspace = &node.core.keyspace;
    assert_eq!(keyspace.database(0).field_expiries_len(), 3);
    let now_ms = node.core.server.now.unix_ms();
    assert_eq!(keyspace.earliest_expiry_ms(), Some(now_ms + 40_000));
}
