//! Tests of `evict::s3fifo_evictor` on a running node.

use pycluster_commands::testing::Node;

#[test]
fn unaccessed_keys_are_evicted_in_insertion_order() {
    let mut node = Node::standalone();
    node.run("CONFIG SET maxmemory-policy allkeys-s3fifo");
    let core = &mut node.core;
    core.evictor.configure(core.server.config.maxmemory_policy, 5);
    for index in 0..5_000 {
        if index >= 700 {
            let core = &mut node.core;
            core.evictor.evict_one(&mut core.keyspace, &mut core.server.rng).unwrap();
        }
        node.run(&format!("SET {index} v"));
    }
    let mut survivors = |indexes: std::ops::Range<usize>| {
        indexes.filter(|index| node.run(&format!("EXISTS {index}")) == ":1\r\n").count()
    };
    assert_eq!(survivors(4_900..5_000), 100);
    // About 1 in 130 new keys is a false positive in the ghost queue.
    assert!(survivors(4_800..4_899) < 10);
}

#[test]
fn new_keys_survive_probation_even_if_all_other_keys_are_hot() {
    let mut node = Node::standalone();
    node.run("CONFIG SET maxmemory-policy allkeys-s3fifo");
    for index in 0..5_000 {
        node.run(&format!("SET old:{index} v"));
        (0..3).for_each(|_| drop(node.run(&format!("GET old:{index}"))));
    }
    let core = &mut node.core;
    core.evictor.configure(core.server.config.maxmemory_policy, 5);
    for index in 0..100 {
        let core = &mut node.core;
        core.evictor.evict_one(&mut core.keyspace, &mut core.server.rng).unwrap();
        node.run(&format!("SET new:{index} v"));
    }
    let survivors = (0..100).filter(|index| node.run(&format!("EXISTS new:{index}")) == ":1\r\n").count();
    assert_eq!(survivors, 100);
}
