use pycluster_protocol::SubscriptionKind;
use pycluster_resp::slot::SLOT_COUNT;
use pycluster_server::cluster::links::{Frame, QUEUE_BYTES_MAX, encode_hello, parse};

use crate::testing::{TestClient, TestServer};

const PEER_ID: &str = "other";

fn add_peer_interest(host: &mut TestServer, topic: SubscriptionKind, name: &str) {
    host.core.server.peers.update_subscriptions(PEER_ID, PEER_ID, topic, &[name.as_bytes()], &[]);
}

/// Returns the messages received on a link, skipping the hello frame.
fn received_messages(wire: &mut TestClient, received: &mut Vec<u8>) -> Vec<String> {
    received.extend(wire.received_bytes());
    let (mut at, mut messages) = (0, Vec::new());
    while let Ok(Some((frame, length))) = parse(&received[at..]) {
        if let Frame::Message { topic, channel, message } = frame {
            let words = [topic.name().as_bytes(), channel, message].join(&b' ');
            messages.push(String::from_utf8_lossy(&words).into_owned());
        } else if matches!(frame, Frame::Gap { .. }) {
            messages.push("gap".to_owned());
        }
        at += length;
    }
    received.drain(..at);
    messages
}

fn closed_links(host: &mut TestServer) -> Vec<(bool, String)> {
    let ended = host.core.server.peers.take_closed().into_iter();
    ended.map(|link| (link.is_outgoing, link.reason)).collect()
}

#[test]
fn messages_published_before_connecting_are_sent_in_order() {
    let mut host = TestServer::cluster_member(SLOT_COUNT);
    let mut publisher = host.connect();
    add_peer_interest(&mut host, SubscriptionKind::Channel, "news");
    add_peer_interest(&mut host, SubscriptionKind::Shard, "s");
    assert_eq!(host.run(&mut publisher, "PUBLISH news 1\nPUBLISH other 2"), ":0\r\n:0\r\n");
    let mut link = host.open_outgoing_link(PEER_ID);
    host.run(&mut publisher, "SPUBLISH s 3\nMULTI\nPUBLISH news 4\nEXEC");
    assert_eq!(
        received_messages(&mut link, &mut Vec::new()),
        ["channel news 1", "shard s 3", "channel news 4"]
    );
    // A second link replaces the first.
    let mut newer = host.open_outgoing_link(PEER_ID);
    host.run(&mut publisher, "PUBLISH news 5");
    assert_eq!(received_messages(&mut newer, &mut Vec::new()), ["channel news 5"]);
    assert_eq!((link.received(), closed_links(&mut host)), ("<closed>".to_owned(), vec![]));
    host.forget_peer(PEER_ID);
    host.run(&mut publisher, "PUBLISH news 6");
    let last = newer.received_bytes();
    assert_eq!((parse(&last), &last[9..]), (Ok(Some((Frame::End, 9))), &b"<closed>"[..]));
}

#[test]
fn messages_from_other_nodes_reach_local_subscribers() {
    let (mut host, mut sender) =
        (TestServer::cluster_member(SLOT_COUNT), TestServer::cluster_member(SLOT_COUNT));
    let (mut subscriber, mut publisher) = (host.connect(), sender.connect());
    host.run(&mut subscriber, "SUBSCRIBE news\nPSUBSCRIBE n*\nSSUBSCRIBE news");
    for topic in [SubscriptionKind::Channel, SubscriptionKind::Shard] {
        add_peer_interest(&mut sender, topic, "news");
    }
    let (mut outgoing, mut incoming) = (sender.open_outgoing_link(PEER_ID), host.open_incoming_link());
    sender.run(&mut publisher, "PUBLISH news a\nSPUBLISH news b");
    // Deliver the stream one byte at a time.
    for byte in outgoing.received_bytes() {
        incoming.send_bytes(&[byte]);
        host.run_until_idle();
    }
    let expected = "*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$1\r\na\r\n*4\r\n$8\r\npmessage\r\n$2\r\nn*\r\n$4\r\nnews\r\n\
                    $1\r\na\r\n*3\r\n$8\r\nsmessage\r\n$4\r\nnews\r\n$1\r\nb\r\n";
    assert_eq!(subscriber.received(), expected);
    drop(incoming);
    host.run_until_idle();
    assert_eq!(closed_links(&mut host), [(false, String::new())]);
    assert_eq!(subscriber.received(), "<closed>");
}

#[test]
fn invalid_or_truncated_frame_closes_the_link_with_a_reason() {
    let hello = encode_hello(PEER_ID);
    let half = [&hello[..], &[2, 5, 0, 0]].concat();
    let twice = [&hello[..], &hello].concat();
    for (bytes, reason) in [
        (&b"PING\r\n"[..], "it sent a frame of unknown kind 80"),
        (&[2, 0, 0, 0, 0, 0, 0, 0, 0], "the peer sent a message before its hello frame"),
        (&twice, "the peer sent a second hello frame"),
        (&half, "the peer closed the link in the middle of a frame"),
    ] {
        let mut host = TestServer::cluster_member(SLOT_COUNT);
        let mut link = host.open_incoming_link();
        link.send_bytes(bytes);
        host.run_until_idle();
        drop(link);
        host.run_until_idle();
        assert_eq!(closed_links(&mut host), [(false, reason.to_owned())]);
    }
}

#[test]
fn non_reading_peer_is_disconnected_and_its_queue_is_dropped() {
    let mut host = TestServer::cluster_member(SLOT_COUNT);
    let mut publisher = host.connect();
    add_peer_interest(&mut host, SubscriptionKind::Channel, "x");
    let mut link = host.open_outgoing_link(PEER_ID);
    let publish = format!("PUBLISH x {}", "y".repeat(60_000));
    let mut sent = 0;
    while !host.core.server.peers.has_closed_links() {
        host.run(&mut publisher, &publish);
        sent += 1;
    }
    assert!((QUEUE_BYTES_MAX / 60_000..2_000).contains(&sent), "{sent}");
    assert!(closed_links(&mut host)[0].1.ends_with("bytes unread"));
    host.run(&mut publisher, "PUBLISH x lost");
    assert!(link.received().ends_with("<closed>"));
    // The peer has recovered and a new link is created.
    let mut link = host.open_outgoing_link(PEER_ID);
    host.run(&mut publisher, "PUBLISH x heard");
    assert_eq!(received_messages(&mut link, &mut Vec::new()), ["gap", "channel x heard"]);
    link.send_bytes(b"x");
    host.run_until_idle();
    assert_eq!(closed_links(&mut host), [(true, "the peer sent data on a one-way link".to_owned())]);
}

#[test]
fn long_messages_and_bursts_are_delivered_completely() {
    let (mut host, mut sender) =
        (TestServer::cluster_member(SLOT_COUNT), TestServer::cluster_member(SLOT_COUNT));
    let (mut subscriber, mut publisher) = (host.connect(), sender.connect());
    host.run(&mut subscriber, "SUBSCRIBE x");
    add_peer_interest(&mut sender, SubscriptionKind::Channel, "x");
    let (mut outgoing, mut incoming) = (sender.open_outgoing_link(PEER_ID), host.open_incoming_link());
    let long = "y".repeat(60_000);
    let mut delivered = 0;
    for number in 0..200 {
        let message = if number % 50 == 0 { &long } else { "short" };
        sender.run(&mut publisher, &format!("PUBLISH x {message}\nPUBLISH x {number}"));
        let mut bytes = outgoing.received_bytes();
        while !bytes.is_empty() {
            for piece in bytes.chunks(30_000) {
                incoming.send_bytes(piece);
                host.run_until_idle();
                delivered += subscriber.received().matches("message").count();
            }
            sender.run_until_idle();
            bytes = outgoing.received_bytes();
        }
    }
    assert_eq!(delivered, 400);
}
