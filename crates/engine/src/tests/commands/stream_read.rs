//! Tests of `data_types::stream::read` on a running node.

use crate::testing::TestServer;

#[test]
fn new_entries_are_broadcast_to_xread_and_shared_within_a_group() {
    let mut host = TestServer::standalone();
    let [mut a, mut b, mut c, mut d, mut writer] = std::array::from_fn(|_| host.connect());
    host.run(&mut writer, "XADD s 1-1 f v\nXGROUP CREATE s g $");
    for (wire, command) in [
        (&mut a, "XREAD BLOCK 0 STREAMS s $"),
        (&mut b, "XREADGROUP GROUP g b COUNT 1 BLOCK 0 STREAMS s >"),
        (&mut c, "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >"),
        (&mut d, "XREADGROUP GROUP g d COUNT 1 BLOCK 0 STREAMS s >"),
    ] {
        assert_eq!(host.run(wire, command), "");
    }
    host.run(&mut writer, "MULTI\nXADD s 2-1 f v\nXADD s 2-2 f v\nEXEC");
    let received = [&mut a, &mut b, &mut c, &mut d].map(|wire| wire.received());
    let ids = received.each_ref().map(|reply| ["2-1", "2-2"].map(|id| reply.contains(id)));
    assert_eq!(ids, [[true, true], [true, false], [false, true], [false, false]]);
    host.run(&mut writer, "XGROUP DESTROY s g");
    assert!(d.received().starts_with("-NOGROUP No such key 's' or consumer group 'g'"));
}
