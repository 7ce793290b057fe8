//! Tests of `server::notify` on a running node.

use crate::testing::{TestClient, TestServer};

/// Returns the channels and payloads of the received messages, without framing.
fn received_messages(wire: &mut TestClient) -> String {
    let received = wire.received();
    let parts = received.split("\r\n").filter(|part| !part.starts_with(['*', '$', '>']) && !part.is_empty());
    parts.filter(|part| !["message", "pmessage", "__key*"].contains(part)).collect::<Vec<_>>().join(" ")
}

fn subscribe_to_events(host: &mut TestServer, classes: &str) -> (TestClient, TestClient) {
    let (mut listener, mut writer) = (host.connect(), host.connect());
    host.run(&mut writer, &format!("CONFIG SET notify-keyspace-events {classes}"));
    host.run(&mut listener, "PSUBSCRIBE __key*");
    (listener, writer)
}

#[test]
fn events_are_published_on_keyspace_and_keyevent_channels() {
    let mut host = TestServer::standalone();
    let (mut listener, mut writer) = subscribe_to_events(&mut host, "KEA");
    host.run(&mut writer, "SET k v");
    assert_eq!(received_messages(&mut listener), "__keyspace@0__:k set __keyevent@0__:set k");
    host.run(&mut writer, "SELECT 3\nMULTI\nRPUSH l 1\nLPOP l\nEXEC\nCONFIG SET notify-keyspace-events Kg\nDEL k\nSET k v\nDEL k");
    assert_eq!(
        received_messages(&mut listener),
        "__keyspace@3__:l rpush __keyevent@3__:rpush l __keyspace@3__:l lpop __keyevent@3__:lpop l \
             __keyspace@3__:l del __keyevent@3__:del l __keyspace@3__:k del"
    );
    host.run(&mut writer, "CONFIG SET notify-keyspace-events \"\"\nSET k v");
    assert_eq!(received_messages(&mut listener), "");
    assert!(!host.core.server.changes.has_consumers());
}

#[test]
fn no_events_are_published_without_the_k_or_e_flag() {
    let mut host = TestServer::standalone();
    let (mut listener, mut writer) = subscribe_to_events(&mut host, "A");
    host.run(&mut writer, "SET k v");
    assert_eq!(
        (received_messages(&mut listener).as_str(), host.core.server.changes.has_consumers()),
        ("", false)
    );
}

#[test]
fn expirations_and_key_misses_publish_events() {
    let mut host = TestServer::standalone();
    let (mut listener, mut writer) = subscribe_to_events(&mut host, "Exm");
    host.run(&mut writer, "SET k v PXAT 1\nGET k\nSET j v PX 1");
    assert_eq!(received_messages(&mut listener), "__keyevent@0__:keymiss k");
    assert!(!host.wait_for_output(&mut listener).is_empty());
}

#[test]
fn pop_by_a_blocked_client_publishes_an_event() {
    let mut host = TestServer::standalone();
    let (mut listener, mut writer) = subscribe_to_events(&mut host, "El");
    let mut waiting = host.connect();
    host.run(&mut waiting, "BLPOP k 0");
    host.run(&mut writer, "RPUSH k 1");
    assert_eq!(received_messages(&mut listener), "__keyevent@0__:rpush k __keyevent@0__:lpop k");
}

#[test]
fn new_key_event_precedes_the_command_event() {
    let mut host = TestServer::standalone();
    let (mut listener, mut writer) = subscribe_to_events(&mut host, "E$gn");
    host.run(&mut writer, "SET k v\nSET k w\nMSET a 1 b 2\nRENAME a k\nMULTI\nDEL k\nAPPEND k x\nEXEC");
    let published = received_messages(&mut listener).replace("__keyevent@0__:", "");
    let renamed = "new k rename_from a rename_to k";
    assert_eq!(
        published,
        format!("new k set k set k new a set a new b set b {renamed} del k new k append k")
    );
    host.run(&mut writer, "CONFIG SET notify-keyspace-events E$\nSET new v");
    assert_eq!(received_messages(&mut listener), "__keyevent@0__:set new");
}
