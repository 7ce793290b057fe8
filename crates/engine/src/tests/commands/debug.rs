//! Tests of `admin::server::debug` on a running node.

use pycluster_config::DebugAccess;

use crate::testing::TestServer;

#[test]
fn debug_sleep_delays_only_the_calling_client() {
    let mut host = TestServer::standalone();
    host.core.server.config.enable_debug_command = DebugAccess::Enabled;
    let (mut sleeper, mut other) = (host.connect(), host.connect());
    sleeper.send("DEBUG SLEEP 0.05");
    sleeper.send("GET k");
    host.run_until_idle();
    other.send("SET k 1");
    host.run_until_idle();
    assert_eq!((sleeper.received(), other.received()), (String::new(), "+OK\r\n".to_owned()));
    let mut received = String::new();
    while received.is_empty() {
        host.run_until_idle();
        received = sleeper.received();
    }
    assert_eq!(received, "+OK\r\n$1\r\n1\r\n");
}
