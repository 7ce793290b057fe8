//! Tests of `data_types::stream::nack` on a running node.

use crate::testing::TestServer;

#[test]
fn blocked_xreadgroup_claim_receives_idle_or_nacked_entries() {
    let mut host = TestServer::standalone();
    let (mut one, mut other) = (host.connect(), host.connect());
    host.run(
        &mut one,
        "XADD s 1-0 a b\nXADD s 2-0 a b\nXGROUP CREATE s g 0\nXREADGROUP GROUP g c STREAMS s >",
    );
    assert_eq!(host.run(&mut other, "XREADGROUP GROUP g d BLOCK 0 CLAIM 50 STREAMS s >"), "");
    assert!(host.wait_for_output(&mut other).contains("1-0"));
    assert_eq!(host.run(&mut other, "XREADGROUP GROUP g d BLOCK 0 CLAIM 100000 STREAMS s >"), "");
    assert_eq!(host.run(&mut one, "XNACK s g FAIL IDS 1 2-0"), ":1\r\n");
    assert!(other.received().contains("2-0"));
}

#[test]
fn blocked_xreadgroup_claim_receives_entries_that_become_pending_later() {
    let mut host = TestServer::standalone();
    let (mut one, mut other) = (host.connect(), host.connect());
    host.run(&mut one, "XADD s 1-0 a b\nXGROUP CREATE s g $");
    assert_eq!(host.run(&mut other, "XREADGROUP GROUP g d BLOCK 0 CLAIM 200 STREAMS s >"), "");
    host.run(&mut one, "XCLAIM s g c 0 1-0 FORCE");
    assert!(host.wait_for_output(&mut other).contains("1-0"));
}
