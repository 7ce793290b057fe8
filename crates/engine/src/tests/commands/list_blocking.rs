//! Tests of `data_types::list::blocking` on a running node.

use crate::testing::{TestClient, TestServer};

fn connect<const COUNT: usize>(host: &mut TestServer) -> [TestClient; COUNT] {
    std::array::from_fn(|_| host.connect())
}

#[test]
fn blocked_clients_receive_pushed_elements_in_fifo_order() {
    let mut host = TestServer::standalone();
    let [mut first, mut second, mut third, mut writer] = connect(&mut host);
    host.run(&mut first, "BLPOP a k 0");
    host.run(&mut second, "BLMPOP 0 1 k RIGHT COUNT 2");
    host.run(&mut third, "BRPOP k 0");
    assert_eq!(host.run(&mut writer, "RPUSH k 1 2 3 4\nLRANGE k 0 -1"), ":4\r\n*0\r\n");
    let received = [&mut first, &mut second, &mut third].map(TestClient::received);
    assert_eq!(
        received,
        [
            "*2\r\n$1\r\nk\r\n$1\r\n1\r\n",
            "*2\r\n$1\r\nk\r\n*2\r\n$1\r\n4\r\n$1\r\n3\r\n",
            "*2\r\n$1\r\nk\r\n$1\r\n2\r\n",
        ]
    );
}

#[test]
fn pushed_element_passes_through_a_chain_of_blocked_moves() {
    let mut host = TestServer::standalone();
    let [mut last, mut middle, mut back, mut writer] = connect(&mut host);
    host.run(&mut last, "BLPOP c 0");
    host.run(&mut middle, "BLMOVE b c LEFT RIGHT 0");
    host.run(&mut back, "BRPOPLPUSH a b 0");
    assert_eq!(host.run(&mut writer, "LPUSH a x\nEXISTS a b c"), ":1\r\n:0\r\n");
    let received = [&mut back, &mut middle, &mut last].map(TestClient::received);
    assert_eq!(received, ["$1\r\nx\r\n", "$1\r\nx\r\n", "*2\r\n$1\r\nc\r\n$1\r\nx\r\n"]);
}

#[test]
fn wrongtype_destination_leaves_the_element_for_the_next_blocked_client() {
    let mut host = TestServer::standalone();
    let [mut refused, mut served, mut writer] = connect(&mut host);
    host.run(&mut refused, "BLMOVE k s LEFT LEFT 0");
    host.run(&mut served, "BLPOP k 0");
    host.run(&mut writer, "SET s x\nRPUSH k 1");
    let wrong_type = "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";
    assert_eq!(
        (refused.received().as_str(), served.received().as_str()),
        (wrong_type, "*2\r\n$1\r\nk\r\n$1\r\n1\r\n")
    );
}

#[test]
fn blpop_wakes_only_when_the_key_holds_a_list() {
    let mut host = TestServer::standalone();
    let [mut waiting, mut writer] = connect(&mut host);
    host.run(&mut waiting, "BLPOP k 0");
    host.run(&mut writer, "SET k x\nAPPEND k y\nDEL k\nMULTI\nRPUSH k 1\nDEL k\nEXEC");
    assert_eq!(waiting.received(), "");
    host.run(&mut writer, "RPUSH j 1\nRENAME j k");
    assert_eq!(waiting.received(), "*2\r\n$1\r\nk\r\n$1\r\n1\r\n");
}
