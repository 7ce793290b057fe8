//! Tests of `clients::pause` on a running node.

use pycluster_commands::testing::Node;
use pycluster_protocol::Flags;
use pycluster_server::clients::{ClientPause, WritePause};

#[test]
fn each_pause_reason_is_lifted_independently() {
    let mut node = Node::standalone();
    let core = &mut node.core;
    core.server.waiting.pauses.pause_writes(WritePause::SWITCHOVER, &mut core.keyspace);
    core.server.waiting.pauses.pause_writes(WritePause::SHUTDOWN, &mut core.keyspace);
    core.server.waiting.pauses.client = Some(ClientPause { until_us: u64::MAX, all: true });
    core.server.waiting.pauses.end_client_pause(&mut core.server.clients, &mut core.keyspace);
    core.server.waiting.pauses.resume_writes(
        WritePause::SHUTDOWN,
        &mut core.server.clients,
        &mut core.keyspace,
    );
    assert!(core.server.is_paused_for(Flags::WRITE, None));
    assert!(!core.server.is_paused_for(Flags::READONLY, None));
    assert!(core.keyspace.expiry_paused);
    core.server.waiting.pauses.resume_writes(
        WritePause::SWITCHOVER,
        &mut core.server.clients,
        &mut core.keyspace,
    );
    assert!(!core.server.is_paused_for(Flags::WRITE, None));
    assert!(!core.server.waiting.pauses.is_active() && !core.keyspace.expiry_paused);
}
