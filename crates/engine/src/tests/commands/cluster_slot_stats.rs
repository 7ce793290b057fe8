//! Tests of `admin::cluster::slot_stats` on a running node.

use crate::testing::TestServer;

#[test]
fn slot_stats_selects_by_range_or_orders_by_key_count() {
    let mut host = TestServer::cluster_member(8_000);
    let mut wire = host.connect();
    host.run(&mut wire, "MSET {b}1 v {b}2 v\nSET {c}1 v");
    let stat = |slot, count| format!("*2\r\n:{slot}\r\n*2\r\n$9\r\nkey-count\r\n:{count}\r\n");
    let expected = [
        ("ORDERBY key-count LIMIT 2", format!("*2\r\n{}{}", stat(3_300, 2), stat(7_365, 1))),
        ("ORDERBY key-count ASC LIMIT 1", format!("*1\r\n{}", stat(0, 0))),
        ("SLOTSRANGE 7999 9000", format!("*1\r\n{}", stat(7_999, 0))),
    ];
    for (args, reply) in expected {
        assert_eq!(host.run(&mut wire, &format!("CLUSTER SLOT-STATS {args}")), reply, "{args}");
    }
}
