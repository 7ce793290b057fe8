//! CLIENT UNIXSOCKET: lets a local client discover the node's Unix socket and bypass TCP.

use std::net::SocketAddr;

use pycluster_server::clients::{Session, SessionFlags};
use rustix::process::geteuid;

use crate::call::{Call, CommandResult};

/// CLIENT UNIXSOCKET: replies with the socket path, the node's effective user id, its run id, and the
/// client's address as the node sees it. Replies null to a remote client, or if there is no Unix socket.
///
/// Inside a container the path may refer to a different socket, and a proxy changes the client's address. A
/// client therefore verifies these values, and repeats the command on the new connection before it sends
/// anything else.
pub(super) fn unixsocket(call: &mut Call<'_>) -> CommandResult {
    let Call { reply, session, server, .. } = call;
    let path = if session.flags.contains(SessionFlags::PLAIN_PORT) {
        &server.listeners.plain_unix_socket
    } else {
        &server.config.unixsocket
    };
    if !path.starts_with('/') || !is_local_client(session) || session.flags.contains(SessionFlags::PROXY_LINK)
    {
        reply.null();
        return Ok(());
    }
    reply.array(4);
    reply.bulk(path.as_bytes());
    reply.integer(i64::from(geteuid().as_raw()));
    reply.bulk(server.identity.run_id.as_bytes());
    reply.bulk(session.address.as_bytes());
    Ok(())
}

fn is_local_client(session: &Session) -> bool {
    let ip = |address: &str| Some(address.parse::<SocketAddr>().ok()?.ip().to_canonical());
    let peer = ip(&session.address);
    session.flags.contains(SessionFlags::UNIX_SOCKET)
        || peer.is_some_and(|peer| peer.is_loopback() || Some(peer) == ip(&session.local_address))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Node;

    #[test]
    fn unix_socket_path_is_reported_only_to_local_clients() {
        let mut node = Node::standalone();
        assert_eq!(node.run("CLIENT UNIXSOCKET"), "$-1\r\n");
        node.core.server.config.unixsocket = "/tmp/a.sock".to_owned();
        let user = geteuid().as_raw();
        let run_id = "b".repeat(40);
        let expected =
            format!("*4\r\n$11\r\n/tmp/a.sock\r\n:{user}\r\n$40\r\n{run_id}\r\n$14\r\n127.0.0.1:5000\r\n");
        assert_eq!(node.run("CLIENT UNIXSOCKET"), expected);
        for (peer, is_local) in [("10.0.0.1:5000", true), ("10.0.0.2:5000", false), ("?:0", false)] {
            node.session.address = peer.to_owned();
            node.session.local_address = "10.0.0.1:6379".to_owned();
            assert_eq!(node.run("CLIENT UNIXSOCKET").starts_with('*'), is_local, "{peer}");
        }
    }

    #[test]
    fn local_host_is_empty_for_a_unix_socket_client() {
        let mut node = Node::standalone();
        assert_eq!(node.session.local_host(), "127.0.0.1");
        node.session.local_address = "/tmp/a.sock:0".to_owned();
        node.session.flags.insert(SessionFlags::UNIX_SOCKET);
        assert_eq!(node.session.local_host(), "");
        node.run("RESET");
        assert_eq!(node.session.local_host(), "", "RESET does not change the transport");
    }

    #[test]
    fn plain_port_reports_its_own_unix_socket() {
        let mut node = Node::standalone();
        node.core.server.config.unixsocket = "/tmp/a.sock".to_owned();
        node.session.flags.insert(SessionFlags::PLAIN_PORT);
        assert_eq!(node.run("CLIENT UNIXSOCKET"), "$-1\r\n");
        node.core.server.listeners.plain_unix_socket = "/tmp/plain.sock".to_owned();
        assert!(node.run("CLIENT UNIXSOCKET").contains("/tmp/plain.sock"));
    }
}
