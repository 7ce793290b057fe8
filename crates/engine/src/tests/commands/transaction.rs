//! Tests of `transaction` on a running node.

use crate::testing::TestServer;

const QUEUED_REPLY: &str = "+QUEUED\r\n";

#[test]
fn transaction_exceeding_the_query_buffer_limit_closes_the_client() {
    let mut host = TestServer::standalone();
    host.core.server.config.client_query_buffer_limit = 10_000;
    let mut wire = host.connect();
    assert_eq!(host.run(&mut wire, "MULTI\nPING\nEXEC"), "+OK\r\n+QUEUED\r\n*1\r\n+PONG\r\n");
    host.run(&mut wire, "MULTI");
    let mut received = String::new();
    for _ in 0..1_000 {
        received = host.run(&mut wire, "SET k v");
        if received != QUEUED_REPLY {
            break;
        }
    }
    assert_eq!((received.as_str(), host.core.server.clients.len()), ("<closed>", 0));
}
