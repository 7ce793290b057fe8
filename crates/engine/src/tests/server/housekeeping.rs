//! Tests of `server::housekeeping` on a running node.

use pycluster_commands::testing::Node;
use pycluster_server::server::NextTick;

/// Ticks until no work remains, and returns the number of ticks.
fn tick_until_idle(node: &mut Node) -> usize {
    (1..).find(|_| node.core.tick() == NextTick::Regular).unwrap_or_default()
}

fn fill(node: &mut Node, count: usize, suffix: &str) {
    for index in 0..count {
        node.run(&format!("SET key:{index} value{suffix}"));
    }
}

#[test]
fn mass_expiry_removes_all_expired_keys_incrementally() {
    let mut node = Node::standalone();
    fill(&mut node, 20_000, " PX 10");
    node.run("SET lasting value PX 100000");
    node.run("SET eternal value");
    assert_eq!(tick_until_idle(&mut node), 1);
    assert_eq!(node.core.keyspace.total_len(), 20_002);
    node.advance_ms(10);
    tick_until_idle(&mut node);
    assert_eq!((node.core.keyspace.total_len(), node.core.keyspace.stats.expired), (2, 20_000));
    node.expect(&[("EXISTS lasting eternal", ":2\r\n")]);
}

#[test]
fn expired_fields_are_removed_and_empty_hashes_deleted() {
    let mut node = Node::standalone();
    for field in 0..3_000 {
        node.run(&format!("HSETEX large PX 10 FIELDS 1 f:{field} v"));
    }
    node.expect(&[
        ("HSET large lasting v", ":1\r\n"),
        ("HSETEX small PX 10 FIELDS 2 a 1 b 2", ":1\r\n"),
        ("COPY small copied", ":1\r\n"),
        ("RENAME copied renamed", "+OK\r\n"),
    ]);
    tick_until_idle(&mut node);
    assert_eq!(node.core.keyspace.total_len(), 3);
    node.advance_ms(10);
    // A scan that ran out of time resumes at its cursor, and only the next scan starts from the
    // beginning.
    for _ in 0..2 {
        tick_until_idle(&mut node);
    }
    node.expect(&[("HLEN large", ":1\r\n"), ("EXISTS small copied renamed", ":0\r\n")]);
    assert_eq!(node.core.keyspace.stats.expired_fields, 3_004);
    tick_until_idle(&mut node);
    node.expect(&[("HGETALL large", "*2\r\n$7\r\nlasting\r\n$1\r\nv\r\n")]);
}

#[test]
fn expired_keys_stay_while_active_expiry_is_off() {
    let mut node = Node::standalone();
    node.core.server.housekeeping.active_expiry = false;
    fill(&mut node, 10, " PX 10");
    node.advance_ms(10);
    tick_until_idle(&mut node);
    assert_eq!(node.core.keyspace.total_len(), 10);
    node.expect(&[("GET key:1", "$-1\r\n")]);
    node.core.server.housekeeping.active_expiry = true;
    tick_until_idle(&mut node);
    assert_eq!(node.core.keyspace.total_len(), 0);
}

#[test]
fn flushed_keys_are_freed_lazily_within_a_few_ticks() {
    let mut node = Node::standalone();
    fill(&mut node, 20_000, "");
    let full = node.core.keyspace.slab_bytes();
    node.expect(&[("FLUSHALL", "+OK\r\n"), ("DBSIZE", ":0\r\n")]);
    assert_eq!(node.core.keyspace.slab_bytes(), full);
    assert_eq!(node.core.keyspace.lazy_free_pending(), 20_000);
    let ticks = tick_until_idle(&mut node);
    assert!(node.core.keyspace.slab_bytes() < full / 20);
    assert_eq!(node.core.keyspace.stats.freed_lazily, 20_000);
    // Nothing left to do: the next tick does nothing.
    assert_eq!(tick_until_idle(&mut node), 1, "after {ticks} ticks");
}

#[test]
fn unlinked_large_value_is_counted_as_lazily_freed() {
    let mut node = Node::standalone();
    for index in 0..100 {
        node.run(&format!("XADD large * f {index}"));
    }
    node.run("XADD small * f v");
    node.expect(&[("UNLINK large small", ":2\r\n")]);
    tick_until_idle(&mut node);
    assert_eq!(node.core.keyspace.stats.freed_lazily, 1);
}

#[test]
fn rates_and_peak_memory_are_sampled() {
    let mut node = Node::standalone();
    for _ in 0..20 {
        fill(&mut node, 10, "");
        node.core.server.now.monotonic_us += 100_000;
        node.core.tick();
    }
    assert!((95.0..105.0).contains(&node.core.server.monitoring.stats.rates.per_second()[0]));
    assert!(node.core.server.monitoring.stats.memory_peak_bytes > 0);
}
