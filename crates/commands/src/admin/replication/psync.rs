//! PSYNC and SYNC, which turn a client connection into a replica link.

use pycluster_protocol::CommandError;
use pycluster_server::clients::{ReplicaState, SessionFlags};
use pycluster_server::replication::{LinkState, ReplicationEvent};
use pycluster_server::server::snapshots::has_field_expiries;
use pycluster_system::log_lines;

use crate::call::{Call, CommandResult};

/// PSYNC replicationid offset [FAILOVER]
pub(super) fn psync(call: &mut Call<'_>) -> CommandResult {
    if call.session.flags.contains(SessionFlags::REPLICA) {
        return Ok(());
    }
    if call.is_keyword(3, "FAILOVER") {
        promote_for_failover(call)?;
    }
    check_can_sync(call)?;
    let id = call.args.get(1);
    let next = call.parse_integer(2)?;
    call.server.replication.close_stale_links(&mut call.server.clients, call.session);
    if let Some(position) = partial_resync_offset(call, id, next) {
        let history = &call.server.replication.history;
        let supports_psync2 = call.session.replica.as_ref().is_some_and(|link| link.supports_psync2);
        let answer = if supports_psync2 { format!("CONTINUE {}", history.id) } else { "CONTINUE".to_owned() };
        call.reply.simple(&answer);
        call.server.replication.partial_syncs += 1;
        let now_us = call.server.now.monotonic_us;
        call.server.replication.add_replica(call.session, ReplicaState::Online, position, now_us);
        return Ok(());
    }
    // `PSYNC ?` asks for a full resync, so it does not count as a refused partial resync.
    call.server.replication.partial_syncs_refused += u64::from(id != b"?");
    begin_full_resync(call);
    Ok(())
}

/// SYNC
pub(super) fn sync(call: &mut Call<'_>) -> CommandResult {
    if call.session.flags.contains(SessionFlags::REPLICA) {
        return Ok(());
    }
    check_can_sync(call)?;
    // SYNC predates PSYNC: a replica that sends SYNC neither reports its offset nor uses replication ids.
    let link = call.session.replica.get_or_insert_default();
    link.uses_psync = false;
    begin_full_resync(call);
    Ok(())
}

/// Handles PSYNC FAILOVER: promotes this node, because its primary is becoming its replica.
fn promote_for_failover(call: &mut Call<'_>) -> CommandResult {
    if call.server.ownership.is_member {
        return Err(CommandError::from_static("ERR PSYNC FAILOVER not allowed in cluster mode."));
    }
    if !call.server.replication.is_replica() {
        return Err(CommandError::from_static("ERR PSYNC FAILOVER can't be sent to a master."));
    }
    if call.args.get(1) != call.server.replication.history.id.as_bytes() {
        return Err(CommandError::from_static("ERR PSYNC FAILOVER replid must match my replid."));
    }
    call.server.promote(call.keys.keyspace);
    call.server.replication.queue_event(ReplicationEvent::Promoted);
    Ok(())
}

fn check_can_sync(call: &Call<'_>) -> CommandResult {
    let upstream = call.server.replication.upstream.as_ref();
    if upstream.is_some_and(|upstream| upstream.link != LinkState::Up) {
        return Err(CommandError::from_static("NOMASTERLINK Can't SYNC while not connected with my master"));
    }
    if !call.reply.queue.is_empty() {
        return Err(CommandError::from_static("ERR SYNC and PSYNC are invalid with pending output"));
    }
    Ok(())
}

/// Returns the log offset for a partial resync of a replica that has replication id `id` and requests the
/// stream from byte `next` (1-based). Returns `None` if a full resync is needed.
fn partial_resync_offset(call: &Call<'_>, id: &[u8], next: i64) -> Option<u64> {
    let next = u64::try_from(next).ok().filter(|next| *next > 0)?;
    let server = &call.server;
    let in_backlog = server.replication.has_backlog && server.stream.log.can_resume_from(next - 1);
    let (link, extended) = (call.session.replica.as_deref(), &server.stream.log.extended_commands);
    let is_readable = (link.is_some_and(|link| link.supports_records) || extended.is_complete_from(next - 1))
        && (link.is_some_and(|link| link.supports_restore_from) || !extended.needs_full_sync(next - 1));
    (in_backlog && is_readable && server.replication.history.can_partial_resync(id, next)).then_some(next - 1)
}

fn begin_full_resync(call: &mut Call<'_>) {
    call.server.replication.full_syncs += 1;
    call.server.create_backlog(call.keys.keyspace);
    let now_us = call.server.now.monotonic_us;
    call.server.replication.add_replica(call.session, ReplicaState::Waiting, 0, now_us);
    apply_sync_backoff(call);
}

/// Backs off the full sync of a replica whose recent full syncs failed, so that it does not keep this node
/// busy.
fn apply_sync_backoff(call: &mut Call<'_>) {
    let now_us = call.now.monotonic_us;
    let Some(link) = &mut call.session.replica else { return };
    let Some(server) = link.listening_address(&call.session.address) else { return };
    let Some(retry) = call.server.replication.full_sync_backoff.next_backoff(&server, now_us) else { return };
    link.sync_not_before_us = now_us + retry.delay_us;
    if retry.should_log {
        let reason = if has_field_expiries(call.keys.keyspace) {
            "it probably does not support hash field expiry, which needs Redis 7.4 or Valkey 9"
        } else {
            "check the replica's log for the cause"
        };
        log_lines::add(&format!(
            "replica {server} disconnected {} times in a row before completing a full sync: \
                 {reason}; its next full syncs are delayed with increasing backoff",
            retry.failures
        ));
    }
}

#[cfg(test)]
mod tests {
    use pycluster_server::replication::ReplicationEvent;

    use crate::testing::Node;

    #[test]
    fn replica_connection_cannot_be_reset_or_registered_twice() {
        let mut node = Node::standalone();
        assert_eq!(node.run("SYNC"), "");
        assert_eq!(node.run("RESET"), "-ERR can only reset normal connections\r\n");
        node.run("SYNC");
        assert_eq!(node.core.server.replication.replicas.len(), 1);
    }

    #[test]
    fn partial_resync_needs_a_matching_id_and_an_offset_in_the_backlog() {
        let mut node = Node::standalone();
        node.run("REPLCONF CAPA eof CAPA psync2");
        node.run("PSYNC ? -1");
        let server = &mut node.core.server;
        let id = server.replication.history.id.clone();
        server.stream.log.append(b"0123456789");
        assert_eq!(node.run_as(2, &format!("PSYNC {id} 11")), "+CONTINUE\r\n");
        assert_eq!(node.run_as(3, "REPLCONF CAPA psync2"), "+OK\r\n");
        assert_eq!(node.run_as(3, &format!("PSYNC {id} 1")), format!("+CONTINUE {id}\r\n"));
        for (client, offset) in [(4, "12"), (5, "0"), (6, "-1")] {
            node.run_as(client, "REPLCONF CAPA eof");
            assert_eq!(node.run_as(client, &format!("PSYNC {id} {offset}")), "", "{offset}");
        }
        assert_eq!(node.core.server.replication.partial_syncs_refused, 3);
    }

    #[test]
    fn psync_failover_promotes_the_replica() {
        let mut node = Node::standalone();
        let id = "a".repeat(40);
        let command = format!("PSYNC {id} 1 FAILOVER");
        node.expect(&[(&command, "-ERR PSYNC FAILOVER can't be sent to a master.\r\n")]);
        node.core.set_primary("there", 1);
        node.expect(&[(&command, "-ERR PSYNC FAILOVER replid must match my replid.\r\n")]);
        let id = node.core.server.replication.history.id.clone();
        assert!(node.run_as(2, &format!("PSYNC {id} 1 failover")).starts_with("+CONTINUE"));
        assert!(!node.core.server.replication.is_replica());
        assert_eq!(node.core.server.replication.take_events(), [ReplicationEvent::Promoted]);
    }

    #[test]
    fn replica_refuses_psync_while_its_primary_link_is_down() {
        let mut node = Node::standalone();
        node.core.set_primary("there", 1);
        node.expect(&[("PSYNC ? -1", "-NOMASTERLINK Can't SYNC while not connected with my master\r\n")]);
    }
}
