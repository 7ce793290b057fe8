//! CLUSTER IMPORTLINK: the receiving side of a slot migration between nodes.

use pycluster_config::Consistency;
use pycluster_protocol::CommandError;
use pycluster_resp::parse_i64;
use pycluster_resp::slot::SlotSet;
use pycluster_server::clients::{SessionFlags, WaitReason};
use pycluster_server::limits::memory as memory_limit;

use super::require_cluster_mode;
use crate::call::{Call, CommandResult};
use crate::data_types::stream;

/// `CLUSTER IMPORTLINK number [bytes]` opens the import link. With `bytes`, the estimated size of the keys, the
/// import fails instead of causing evictions. These subcommands then follow on the same connection:
///
/// - `SLOTS bitmap`: announces the slots whose data follows.
/// - `USED IDLE|FREQ value key [value key ...]`: sets the LRU or LFU data of keys that were sent.
/// - `SEEN key group consumer seen active`: sets a stream consumer's seen time and active time (-1: never),
///   in Unix milliseconds.
/// - `MARK number`: a barrier. Replies with the number once all earlier commands are applied and as durable
///   as configured. If the node has replicas, at least one in-sync replica has the data by then, on another host
///   if there is one, because the source then deletes its keys.
pub(super) fn importlink(call: &mut Call<'_>) -> CommandResult {
    require_cluster_mode(call)?;
    if !call.session.flags.contains(SessionFlags::SLOT_IMPORT) {
        return open_link(call);
    }
    match call.args.get(2).to_ascii_uppercase().as_slice() {
        b"SLOTS" => accept_slots(call),
        b"USED" => set_idle_or_frequency(call),
        b"SEEN" => stream::set_consumer_times(call),
        b"MARK" => {
            call.reply.integer(call.parse_integer(3)?);
            if call.server.config.replication.consistency == Consistency::Eventual {
                call.session.ack_replicas =
                    Some(call.server.replication.has_cluster_replicas(&call.server.clients).into());
            }
            call.server.await_remote_replica(call.session);
            call.session.revealed_offset = call.server.stream.log.end();
            Ok(())
        }
        _ => Err(CommandError::SYNTAX),
    }
}

fn open_link(call: &mut Call<'_>) -> CommandResult {
    if !call.session.flags.contains(SessionFlags::INTERNAL) {
        return Err(CommandError::from_static("NOPERM CLUSTER IMPORTLINK is for the cluster's own nodes"));
    }
    let parse = |arg: &[u8]| parse_i64(arg).and_then(|it| u64::try_from(it).ok()).ok_or(CommandError::SYNTAX);
    let number = parse(call.args.get(2))?;
    let expected_bytes = match call.args.len() {
        3 => None,
        4 => Some(parse(call.args.get(3))?),
        _ => return Err(CommandError::SYNTAX),
    };
    if !call.server.ownership.topology.has_imports() || call.server.replication.is_replica() {
        return Err(CommandError::from_static("TRYAGAIN This node is not importing any slots"));
    }
    // Exempt the link from client eviction and the idle timeout.
    call.session.flags.insert(SessionFlags::SLOT_IMPORT | SessionFlags::NO_EVICT);
    call.server.ownership.imports.add(call.session.key, number);
    if let Some(bytes) = expected_bytes {
        memory_limit::plan_import(call.keys.keyspace, call.server, call.session.key, bytes);
    }
    call.reply.ok();
    Ok(())
}

fn accept_slots(call: &mut Call<'_>) -> CommandResult {
    let slots = SlotSet::from_bitmap(call.args.get(3)).ok_or(CommandError::SYNTAX)?;
    let accepted = {
        let server = &mut *call.server;
        server.ownership.imports.accept(
            &mut server.clients,
            &server.ownership.topology,
            call.keys.keyspace,
            call.session.key,
            &slots,
        )
    };
    if !accepted.map_err(CommandError::from_static)? {
        call.server.persistence.snapshots.add_waiter(call.session.key);
        call.session.waiting = WaitReason::Snapshot;
    }
    Ok(())
}

fn set_idle_or_frequency(call: &mut Call<'_>) -> CommandResult {
    let is_frequency = call.is_keyword(3, "FREQ");
    for index in (4..call.args.len()).step_by(2) {
        let value = u64::try_from(call.parse_integer(index)?).unwrap_or_default();
        let key = call.key(index + 1);
        let (idle_s, frequency) =
            if is_frequency { (None, Some(value.min(255) as u8)) } else { (Some(value), None) };
        call.keys.database_mut().set_access(&key, idle_s, frequency);
    }
    Ok(())
}
