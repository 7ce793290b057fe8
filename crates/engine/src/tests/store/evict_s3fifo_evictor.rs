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
    // About 1 in 500 new keys is a false positive in the ghost queue.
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

const CAPACITY_KEYS: usize = 1_000;

/// Returns a node whose [`CAPACITY_KEYS`] keys were never read.
fn full_cache() -> Node {
    let mut node = Node::standalone();
    node.run("CONFIG SET maxmemory-policy allkeys-s3fifo");
    let core = &mut node.core;
    core.evictor.configure(core.server.config.maxmemory_policy, 5);
    (0..2 * CAPACITY_KEYS).for_each(|index| store(&mut node, &format!("old:{index}")));
    node
}

/// Writes a key and evicts down to [`CAPACITY_KEYS`].
fn store(node: &mut Node, key: &str) {
    node.run(&format!("SET {key} v"));
    let core = &mut node.core;
    while core.keyspace.total_len() > CAPACITY_KEYS as u64 {
        core.evictor.evict_one(&mut core.keyspace, &mut core.server.rng).unwrap();
    }
}

fn is_hit(node: &mut Node, key: &str) -> bool {
    node.run(&format!("GET {key}")) == "$1\r\nv\r\n"
}

/// Writes nine pages per session, and reads each session once, after 60% of the cache was rewritten. A lost
/// session is not stored again. Returns the hits among the last 200 sessions.
fn late_session_hits(node: &mut Node) -> usize {
    let mut hits = 0;
    for index in 0..800 {
        store(node, &format!("session:{index}"));
        (0..9).for_each(|page| store(node, &format!("page:{index}:{page}")));
        hits += usize::from(is_hit(node, &format!("session:{}", index - 60)) && index >= 600);
    }
    hits
}

#[test]
fn sessions_that_were_read_once_outlive_unread_keys() {
    let mut node = full_cache();
    for key in (0..200).map(|index| format!("session:{index}")) {
        store(&mut node, &key);
        assert!(is_hit(&mut node, &key));
    }
    (0..2 * CAPACITY_KEYS).for_each(|index| store(&mut node, &format!("page:{index}")));
    assert_eq!((0..200).filter(|index| is_hit(&mut node, &format!("session:{index}"))).count(), 200);
}

#[test]
fn small_queue_grows_until_it_keeps_sessions_that_are_read_late() {
    assert_eq!(late_session_hits(&mut full_cache()), 200);
}

#[test]
fn small_queue_shrinks_when_it_displaces_keys_that_are_read_again() {
    let mut node = full_cache();
    late_session_hits(&mut node);
    // 600 hot keys fit only if the small queue returns most of its share.
    let mut hits = 0;
    for round in 0..20 {
        hits = 0;
        for index in 0..600 {
            let key = format!("hot:{index}");
            if is_hit(&mut node, &key) {
                hits += 1;
            } else {
                store(&mut node, &key);
            }
            store(&mut node, &format!("once:{round}:{index}"));
        }
    }
    assert!(hits >= 590, "{hits}");
}

#[test]
fn polling_an_evicted_key_does_not_grow_the_small_queue() {
    let mut node = full_cache();
    for index in 0..5 {
        (0..200).for_each(|_| drop(node.run(&format!("GET old:{}", 1_700 + index))));
    }
    (0..CAPACITY_KEYS).for_each(|index| store(&mut node, &format!("page:{index}")));
    let pages = (0..CAPACITY_KEYS).filter(|index| is_hit(&mut node, &format!("page:{index}"))).count();
    assert!(pages < CAPACITY_KEYS / 4, "{pages}");
}

/// Returns a full cache whose keys are in the main queue with the highest access count.
fn hot_cache() -> Node {
    let mut node = full_cache();
    for key in (0..2 * CAPACITY_KEYS).map(|index| format!("hot:{index}")) {
        store(&mut node, &key);
        (0..3).for_each(|_| drop(node.run(&format!("GET {key}"))));
    }
    node
}

/// Returns how many of 50 keys that `command` creates outlast new pages of 9/10 of the capacity, as all would under
/// LRU. Each page is read `reads` times.
fn surviving_locks(node: &mut Node, command: impl Fn(&str) -> Vec<u8>, reads: usize) -> usize {
    let names: Vec<String> = (0..50).map(|index| format!("mutex:{index}")).collect();
    for name in &names {
        let command = command(name);
        node.run_binary(&command.split(|byte| *byte == b' ').collect::<Vec<_>>());
    }
    for key in (0..CAPACITY_KEYS * 9 / 10).map(|index| format!("page:{index}")) {
        store(node, &key);
        (0..reads).for_each(|_| drop(node.run(&format!("GET {key}"))));
    }
    names.iter().filter(|name| node.run(&format!("EXISTS {name}")) == ":1\r\n").count()
}

#[test]
fn lock_lives_at_least_as_long_as_under_lru() {
    for (cache, reads) in [(full_cache as fn() -> Node, 0), (full_cache, 3), (hot_cache, 0), (hot_cache, 3)] {
        let acquire = |name: &str| format!("SET {name} token NX PX 600000").into_bytes();
        assert_eq!(surviving_locks(&mut cache(), acquire, reads), 50, "{reads} reads");
    }
}

#[test]
fn unread_values_and_load_locks_stay_on_probation() {
    for options in [&b"v PX 600000"[..], b"v NX", b"\xfc\x01\0l0123456789abcdef NX PX 600000"] {
        let set = |name: &str| [b"SET ", name.as_bytes(), b" ", options].concat();
        // A few new keys are false positives in the ghost queue.
        assert!(surviving_locks(&mut full_cache(), set, 0) < 5, "{}", options.escape_ascii());
    }
}

#[test]
fn promoted_replica_keeps_its_newest_keys_although_it_cannot_recognise_locks() {
    let mut node = Node::standalone();
    node.run("CONFIG SET maxmemory-policy allkeys-s3fifo");
    let core = &mut node.core;
    core.evictor.configure(core.server.config.maxmemory_policy, 5);
    (0..CAPACITY_KEYS - 1).for_each(|index| store(&mut node, &format!("old:{index}")));
    node.run("SET mutex v PX 600000");
    node.core.set_primary("there", 1);
    node.core.become_primary();
    (0..CAPACITY_KEYS * 9 / 10).for_each(|index| store(&mut node, &format!("page:{index}")));
    assert!(is_hit(&mut node, "mutex"));
}
