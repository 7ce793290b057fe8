//! Tests of `server::defragmentation` on a running node.

use pycluster_commands::testing::Node;
use pycluster_memory::DrainSelection;
use pycluster_server::server::NextTick;

/// Stores keys with values of `size` bytes.
fn fill(node: &mut Node, keys: std::ops::Range<usize>, size: usize) {
    let value = "v".repeat(size);
    keys.for_each(|index| drop(node.run(&format!("SET key:{index} {value}"))));
}

fn delete_most_keys(node: &mut Node, keys: usize) {
    (0..keys).filter(|index| index % 8 != 0).for_each(|index| drop(node.run(&format!("DEL key:{index}"))));
}

#[test]
fn defragmentation_releases_memory_and_keeps_all_keys() {
    let mut node = Node::standalone();
    node.run("CONFIG SET active-defrag-ignore-bytes 1mb active-defrag-cycle-max 99");
    fill(&mut node, 0..40_000, 300);
    delete_most_keys(&mut node, 40_000);
    let (resident, used) = (node.core.keyspace.slab_resident_bytes(), node.core.keyspace.slab_bytes());
    assert!(resident > 4 * used, "{resident} for {used}");
    while node.core.tick() == NextTick::Busy {}
    let resident = node.core.keyspace.slab_resident_bytes();
    assert!(resident < used + used / 2, "{resident} for {used}");
    assert_eq!(node.core.keyspace.slab_bytes(), used);
    for index in (0..40_000).step_by(8) {
        assert_eq!(node.run(&format!("STRLEN key:{index}")), ":300\r\n");
    }
    assert!(node.run("INFO stats").contains("active_defrag_key_hits:4"));
    // Nothing is left to do.
    assert_eq!(node.core.tick(), NextTick::Regular);
    assert!(node.run("INFO memory").contains("active_defrag_running:0\r\n"));
}

#[test]
fn deletions_during_a_defrag_pass_trigger_another_pass() {
    let mut node = Node::standalone();
    node.run("CONFIG SET active-defrag-ignore-bytes 1mb active-defrag-cycle-max 99");
    fill(&mut node, 0..40_000, 300);
    let keyspace = &mut node.core.keyspace;
    keyspace.begin_defragmentation(DrainSelection::Emptiest);
    // Slabs are counted and chosen in the first few steps.
    (0..20).for_each(|_| assert!(keyspace.defragment_step(|| false)));
    delete_most_keys(&mut node, 40_000);
    while node.core.keyspace.defragment_step(|| true) {}
    assert!(node.core.keyspace.fragmentation().is_reclaimable(1 << 20));
}

#[test]
fn streams_are_defragmented_without_changing_their_contents() {
    let mut node = Node::standalone();
    node.run("CONFIG SET active-defrag-ignore-bytes 1mb stream-node-max-entries 10");
    let value = "v".repeat(300);
    let add = |node: &mut Node, key: usize| {
        (1..=41).for_each(|id| drop(node.run(&format!("XADD key:{key} 1-{id} f {value}"))));
    };
    (0..2_000).for_each(|key| add(&mut node, key));
    let entries = node.run("XRANGE key:8 - +");
    delete_most_keys(&mut node, 2_000);
    let (_, unused) = node.core.keyspace.slab_usage();
    assert!(unused > 10 << 20, "{unused}");
    assert_eq!(node.run("MEMORY PURGE"), "+OK\r\n");
    while node.core.tick() == NextTick::Busy {}
    assert!(node.core.keyspace.slab_usage().1 < unused / 3);
    assert_eq!(node.run("XRANGE key:8 - +"), entries);
}

#[test]
fn defragmentation_needs_memory_purge_when_activedefrag_is_off() {
    let mut node = Node::standalone();
    node.run("CONFIG SET activedefrag no active-defrag-ignore-bytes 1mb");
    fill(&mut node, 0..20_000, 300);
    delete_most_keys(&mut node, 20_000);
    assert_eq!(node.core.tick(), NextTick::Regular);
    let resident = node.core.keyspace.slab_resident_bytes();
    assert_eq!(node.run("MEMORY PURGE"), "+OK\r\n");
    while node.core.tick() == NextTick::Busy {}
    assert!(node.core.keyspace.slab_resident_bytes() < resident / 3);
}
