//! Tests of `data_types::generic::sort` on a running node.

use pycluster_resp::slot::SLOT_COUNT;

use crate::testing::TestServer;

#[test]
fn cluster_mode_rejects_patterns_that_may_cross_slots() {
    let mut host = TestServer::cluster_member(SLOT_COUNT);
    let mut wire = host.connect();
    for (option, denied) in [
        ("BY w_*", true),
        ("BY {k}w_*", false),
        ("BY w_*{k}", true),
        ("BY nosort", false),
        ("GET w_*", true),
        ("GET ?{k}*", true),
        ("GET # GET {k}*->f", false),
    ] {
        let reply = host.run(&mut wire, &format!("SORT_RO {{k}} {option}"));
        assert_eq!(reply.contains("denied in Cluster mode"), denied, "{option}: {reply}");
    }
    assert!(host.run(&mut wire, "SORT {k} STORE x").starts_with("-CROSSSLOT"));
}
