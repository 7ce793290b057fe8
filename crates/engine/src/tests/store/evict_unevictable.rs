//! Tests of `evict::unevictable` on a running node.

use pycluster_commands::testing::Node;
use pycluster_hashing::Rng;
use pycluster_store::evict::{Policy, unevictable_bytes};

#[test]
fn unevictable_bytes_estimate_is_not_skewed_by_one_large_key() {
    let mut node = Node::standalone();
    let value = "v".repeat(1_000);
    for index in 0..20 {
        node.run(&format!("SET job:{index} {value}"));
        node.run(&format!("SET page:{index} {value} EX 100"));
    }
    node.run("SETRANGE job:long 5000000 x");
    let mut rng = Rng::from_seed(1);
    let mut kilobytes =
        |node: &Node, policy| unevictable_bytes(&node.core.keyspace, policy, &mut rng) / 1_000;
    assert_eq!(kilobytes(&node, Policy::AllKeysLru), 0);
    assert!((21..24).contains(&kilobytes(&node, Policy::VolatileLru)));
    node.core
        .keyspace
        .set_protected_patterns(&pycluster_store::evict::ProtectedPatterns::parse("page:*").unwrap());
    assert!((20..23).contains(&kilobytes(&node, Policy::AllKeysLru)));
}

#[test]
fn a_few_large_unevictable_keys_are_not_extrapolated() {
    let mut node = Node::standalone();
    for index in 0..500 {
        node.run(&format!("SET page:{index} v EX 100"));
    }
    node.run("SETRANGE job:first 1000000 x");
    node.run("SETRANGE job:second 1000000 x");
    let mut rng = Rng::from_seed(1);
    let estimates = (0..200).map(|_| unevictable_bytes(&node.core.keyspace, Policy::VolatileLru, &mut rng));
    let largest_bytes = estimates.max().unwrap();
    assert!((1_000_000..=node.core.keyspace.used_bytes()).contains(&largest_bytes), "{largest_bytes}");
}
