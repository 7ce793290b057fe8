//! ROLE.

use pycluster_server::clients::ReplicaState;
use pycluster_server::replication::LinkState;

use crate::call::{Call, CommandResult};

/// ROLE
pub(super) fn role(call: &mut Call<'_>) -> CommandResult {
    let server = &call.server;
    let offset = server.stream.log.end() as i64;
    if let Some((host, port)) = server.primary_address() {
        let link = server.replication.upstream.as_ref().map_or(LinkState::Down, |upstream| upstream.link);
        call.reply.array(5);
        call.reply.bulk(b"slave");
        call.reply.bulk(host.as_bytes());
        call.reply.integer(i64::from(port));
        call.reply.bulk(match link {
            LinkState::Down => b"connect",
            LinkState::Loading => b"sync",
            LinkState::Up => b"connected",
        });
        call.reply.integer(if link == LinkState::Up { offset } else { -1 });
        return Ok(());
    }
    call.reply.array(3);
    call.reply.bulk(b"master");
    call.reply.integer(offset);
    let online =
        server.replication.replicas(&server.clients).filter(|(_, link)| link.state == ReplicaState::Online);
    let header = call.reply.begin_aggregate();
    let mut count = 0;
    for (client, link) in online {
        call.reply.array(3);
        call.reply.bulk(link.announced_or_peer_host(&client.session.address).as_bytes());
        call.reply.bulk(link.port.to_string().as_bytes());
        call.reply.bulk(link.acknowledged.to_string().as_bytes());
        count += 1;
    }
    call.reply.end_array(header, count);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::testing::Node;

    #[test]
    fn role_reports_master_until_a_primary_is_set() {
        let mut node = Node::standalone();
        assert_eq!(node.run("ROLE"), "*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n");
        node.core.set_primary("there", 7_000);
        assert_eq!(node.run("ROLE"), "*5\r\n$5\r\nslave\r\n$5\r\nthere\r\n:7000\r\n$7\r\nconnect\r\n:-1\r\n");
        node.core.become_primary();
        assert_eq!(node.run("ROLE"), "*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n");
    }
}
