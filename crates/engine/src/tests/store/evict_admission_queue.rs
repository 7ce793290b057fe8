//! Tests of `evict::admission_queue` on a running node.

use pycluster_commands::testing::Node;
use pycluster_resp::slot::SlotSet;
use pycluster_store::evict::admission_queue::pop_oldest;
use pycluster_store::evict::sweep::EvictionScope;

const ALL_KEYS_SCOPE: EvictionScope = EvictionScope { volatile_only: false, samples: 5 };

fn node_with_queue(length: u64) -> Node {
    let mut node = Node::standalone();
    node.run("CONFIG SET maxmemory-policy allkeys-s3fifo");
    node.core.keyspace.access_clock.admission_queue.set_target_len(length);
    node
}

/// Pops all due keys and returns the database and name of each.
fn pop_due_keys(node: &mut Node, scope: EvictionScope) -> Vec<String> {
    let (keyspace, mut name, mut names) = (&mut node.core.keyspace, Vec::new(), Vec::new());
    while keyspace.access_clock.admission_queue.has_due_key() {
        let dequeued = pop_oldest(keyspace, scope, &mut name);
        names.extend(
            dequeued.map(|dequeued| format!("{} {}", dequeued.db, dequeued.key.bytes.escape_ascii())),
        );
    }
    names
}

#[test]
fn keys_are_dequeued_in_insertion_order_skipping_deleted_keys() {
    let mut node = node_with_queue(200);
    for index in 0..300 {
        node.run(&format!("SELECT {}", index % 3));
        node.run(&format!("SET {index} v"));
        node.run(&format!("SET {index} again"));
    }
    node.run("DEL 2");
    let expected = (0..100).filter(|index| *index != 2).map(|index| format!("{} {index}", index % 3));
    assert_eq!(pop_due_keys(&mut node, ALL_KEYS_SCOPE), expected.collect::<Vec<_>>());
}

#[test]
fn unevictable_keys_are_skipped() {
    let mut node = node_with_queue(2);
    for name in ["arriving", "lasting", "expiring", "new", "newer"] {
        node.run(&format!("SET {name} v EX 100"));
    }
    node.run("PERSIST lasting");
    let mut hidden = SlotSet::default();
    hidden.insert(node.core.keyspace.hash_key(b"arriving").slot);
    node.core.keyspace.hide_slots(Some(&hidden));
    assert_eq!(
        pop_due_keys(&mut node, EvictionScope { volatile_only: true, ..ALL_KEYS_SCOPE }),
        ["0 expiring"]
    );
}
