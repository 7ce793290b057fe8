//! CLIENT KILL: closing connections.

use pycluster_protocol::CommandError;
use pycluster_server::clients::SessionFlags;
use pycluster_server::replication::UNASSIGNED_OFFSET;

use super::filter::ClientFilter;
use crate::call::{Call, CommandResult};

/// CLIENT KILL (ip:port | filter value [filter value ...])
pub(super) fn kill(call: &mut Call<'_>) -> CommandResult {
    if call.args.len() == 3 {
        if close_matching(call, &ClientFilter::by_address(call.args.get(2)))? == 0 {
            return Err(CommandError::from_static("ERR No such client"));
        }
        call.reply.ok();
        return Ok(());
    }
    let filter = ClientFilter::parse(call, 2, true)?;
    let closed = close_matching(call, &filter)?;
    call.reply.integer(closed);
    Ok(())
}

/// Closes the clients that match `filter` and returns their number. The calling client is closed after its
/// reply. Closing a client of a Redis port is replicated and confirmed like a write.
fn close_matching(call: &mut Call<'_>, filter: &ClientFilter<'_>) -> Result<i64, CommandError> {
    let others: Vec<_> = (call.server.clients.others().map(|client| &client.session))
        .filter(|session| {
            !session.flags.contains(SessionFlags::KILLED) && filter.matches(session, false, call.now)
        })
        .collect();
    let matches_caller = filter.matches(call.session, true, call.now);
    let keys: Vec<_> = others.iter().map(|session| session.key).collect();
    let proxied_ids: Vec<_> = (others.into_iter().chain(matches_caller.then_some(&*call.session)))
        .filter(|session| session.flags.contains(SessionFlags::DEDICATED_LINK))
        .map(|session| session.id)
        .collect();
    if !proxied_ids.is_empty() {
        // The next primary would restore these clients.
        if call.server.is_handing_over() {
            return Err(CommandError::from_static(
                "TRYAGAIN a failover is in progress, so no client was closed",
            ));
        }
        if call.server.record_disconnects(&proxied_ids) {
            call.session.revealed_offset = UNASSIGNED_OFFSET;
        }
        call.server.end_sharing_leases();
    }
    for key in &keys {
        call.server.clients.kill(*key);
    }
    if matches_caller {
        call.session.flags.insert(SessionFlags::CLOSE_AFTER_REPLY);
    }
    Ok(keys.len() as i64 + i64::from(matches_caller))
}

#[cfg(test)]
mod tests {
    use pycluster_server::clients::SessionFlags;

    use crate::testing::Node;

    #[test]
    fn client_kill_counts_each_client_once_and_skips_the_caller() {
        let mut node = Node::standalone();
        let _sockets = node.connect_extra_clients(3);
        node.expect(&[
            ("CLIENT KILL ID 2 3", ":2\r\n"),
            ("CLIENT KILL ID 2 3", ":0\r\n"),
            ("CLIENT KILL TYPE normal", ":1\r\n"),
            ("CLIENT KILL TYPE normal", ":0\r\n"),
            ("CLIENT KILL NOT-TYPE normal SKIPME no", ":0\r\n"),
        ]);
        assert!(!node.session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY));
        node.expect(&[("CLIENT KILL ID 1 SKIPME no", ":1\r\n")]);
        assert!(node.session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY));
        assert_eq!(node.core.server.clients.touched.len(), 3);
    }

    #[test]
    fn legacy_kill_takes_an_address_and_can_close_the_caller() {
        let mut node = Node::standalone();
        node.expect(&[
            ("CLIENT KILL 127.0.0.1:1", "-ERR No such client\r\n"),
            ("CLIENT KILL ID", "-ERR No such client\r\n"),
            ("CLIENT KILL 127.0.0.1:5000", "+OK\r\n"),
            ("CLIENT KILL ADDR 127.0.0.1:1 ADDR", "-ERR syntax error\r\n"),
        ]);
        assert!(node.session.flags.contains(SessionFlags::CLOSE_AFTER_REPLY));
    }
}
