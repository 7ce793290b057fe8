//! Tests of `admin::client::pause` on a running node.

use crate::testing::TestServer;

#[test]
fn client_pause_marks_clients_blocked_and_suspends_expiry() {
    let mut host = TestServer::standalone();
    let (mut admin, mut writer) = (host.connect(), host.connect());
    host.run(&mut admin, "SET k v PX 1");
    assert_eq!(host.run(&mut admin, "CLIENT PAUSE 60000 WRITE"), "+OK\r\n");
    std::thread::sleep(std::time::Duration::from_millis(2));
    assert_eq!(host.run(&mut admin, "GET k"), "$-1\r\n");
    assert_eq!(host.run(&mut writer, "SET other v"), "");
    let text = host.run(&mut admin, "INFO");
    assert!(text.contains("blocked_clients:1\r\n") && text.contains("expired_keys:0\r\n"));
    host.run(&mut admin, "CLIENT UNPAUSE");
    host.run(&mut admin, "GET k");
    assert_eq!(writer.received(), "+OK\r\n");
    let text = host.run(&mut admin, "INFO");
    assert!(text.contains("blocked_clients:0\r\n") && text.contains("expired_keys:1\r\n"));
}
