//! Tests of `evict::tinylfu_evictor` on a running node.

use pycluster_commands::testing::Node;

#[test]
fn candidate_is_admitted_only_if_more_frequent_than_the_victim() {
    let mut node = Node::standalone();
    node.run("CONFIG SET maxmemory-policy allkeys-wtinylfu");
    let core = &mut node.core;
    core.evictor.configure(core.server.config.maxmemory_policy, 5);
    for index in 0..3_000 {
        if index >= 2_000 {
            let core = &mut node.core;
            core.evictor.evict_one(&mut core.keyspace, &mut core.server.rng).unwrap();
        }
        node.run(&format!("SET {index} v"));
        if index % 10 == 0 {
            node.run(&format!("GET {index}"));
        }
    }
    let survives = |index: &usize| node.run(&format!("EXISTS {index}")) == ":1\r\n";
    let (used, unused): (Vec<_>, Vec<_>) = (2_100..2_800).filter(survives).partition(|index| index % 10 == 0);
    assert_eq!(used.len(), 70);
    // About 1 in 130 new keys is a false positive in the ghost queue.
    assert!(unused.len() < 20, "{unused:?}");
}
