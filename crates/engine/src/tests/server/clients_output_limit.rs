//! Tests of `server::clients::output_limit` on a running node.

use pycluster_commands::testing::Node;
use pycluster_server::clients::SessionFlags;

#[test]
fn soft_limit_may_be_exceeded_for_its_grace_period() {
    let mut node = Node::standalone();
    let _sockets = node.connect_extra_clients(1);
    let server = &mut node.core.server;
    server.config.output_limits = server.config.output_limits.updated_from("normal 0 10 5").unwrap();
    let key = server.clients.keys()[0];
    server.send_unsolicited(key, &[b'x'; 11]);
    let mut is_killed_after = |seconds: u64| {
        server.now.monotonic_us += seconds * 1_000_000;
        server.enforce_output_limits();
        server.clients.get_mut(key).unwrap().session.flags.contains(SessionFlags::KILLED)
    };
    assert!(!is_killed_after(0));
    assert!(!is_killed_after(5));
    assert!(is_killed_after(1));
}

#[test]
fn dropping_below_the_soft_limit_resets_its_timer() {
    let mut node = Node::standalone();
    let _sockets = node.connect_extra_clients(1);
    let server = &mut node.core.server;
    server.config.output_limits = server.config.output_limits.updated_from("normal 0 10 5").unwrap();
    let config = &server.config;
    let client = server.clients.others_mut().next().unwrap();
    client.reply.raw(&[b'x'; 11]);
    assert!(!client.is_over_output_limit(config, 1_000_000));
    client.reply.queue.advance(1);
    assert!(!client.is_over_output_limit(config, 9_000_000));
    client.reply.raw(b"x");
    assert!(!client.is_over_output_limit(config, 10_000_000));
    assert!(!client.is_over_output_limit(config, 15_000_000));
    assert!(client.is_over_output_limit(config, 15_000_001));
}

#[test]
fn unauthenticated_client_has_a_small_output_limit() {
    let mut node = Node::standalone();
    let _sockets = node.connect_extra_clients(1);
    let server = &mut node.core.server;
    let config = &server.config;
    let client = server.clients.others_mut().next().unwrap();
    client.reply.raw(&[b'x'; 1_025]);
    assert!(!client.is_over_output_limit(config, 1));
    client.session.flags.insert(SessionFlags::UNAUTHENTICATED);
    assert!(client.is_over_output_limit(config, 1));
}
