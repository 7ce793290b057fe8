//! WAIT and WAITAOF: wait until a client's writes are replicated or fsynced.

use pycluster_protocol::CommandError;
use pycluster_resp::parse_i64;
use pycluster_server::replication::{AOF_DISABLED_ERROR, ReplicaWait};

use crate::call::{Call, CommandResult};

const WAIT_ON_REPLICA_ERROR: &str = "ERR WAIT cannot be used with replica instances. Please also note that if a replica is \
                            configured to be writable (which is not the default) writes to replicas are just local \
                            and are not propagated.";

const WAITAOF_ON_REPLICA_ERROR: &str = "ERR WAITAOF cannot be used with replica instances. Please also note that writes to \
                                replicas are just local and are not propagated.";

/// WAIT numreplicas timeout
pub(super) fn wait(call: &mut Call<'_>) -> CommandResult {
    if call.server.replication.is_replica() {
        return Err(CommandError::from_static(WAIT_ON_REPLICA_ERROR));
    }
    let num_replicas = call.parse_integer(1)?;
    let deadline_us = parse_deadline(call, 2)?;
    let wait = ReplicaWait::new(call.session, num_replicas, None, deadline_us);
    let server = &mut *call.server;
    let synced = server.persistence.aof.loadable_offset();
    server.replication.wait_for_replicas(&server.clients, call.session, call.reply, wait, synced);
    Ok(())
}

/// WAITAOF numlocal numreplicas timeout
pub(super) fn waitaof(call: &mut Call<'_>) -> CommandResult {
    let local = call.parse_integer(1)?;
    if !(0..=1).contains(&local) {
        return Err(CommandError::from_static("ERR value is out of range, value must between 0 and 1"));
    }
    let num_replicas = parse_i64(call.args.get(2))
        .filter(|num_replicas| *num_replicas >= 0)
        .ok_or(CommandError::from_static("ERR value is out of range, must be positive"))?;
    let deadline_us = parse_deadline(call, 3)?;
    if call.server.replication.is_replica() {
        return Err(CommandError::from_static(WAITAOF_ON_REPLICA_ERROR));
    }
    if local > 0 && !call.server.persistence.aof.is_enabled() {
        return Err(CommandError::from_static(AOF_DISABLED_ERROR));
    }
    let wait = ReplicaWait::new(call.session, num_replicas, Some(local > 0), deadline_us);
    let server = &mut *call.server;
    // Each MIGRATE of a key-by-key migration ends with WAITAOF, and must not take a second.
    if local > 0 && server.ownership.topology.has_open_slots() {
        server.persistence.aof.request_fsync(&server.stream.log);
    }
    let synced = server.persistence.aof.loadable_offset();
    server.replication.wait_for_replicas(&server.clients, call.session, call.reply, wait, synced);
    Ok(())
}

/// Parses argument `index` as a timeout in milliseconds and returns the deadline. 0 means no timeout.
fn parse_deadline(call: &Call<'_>, index: usize) -> Result<Option<u64>, CommandError> {
    let timeout_ms = parse_i64(call.args.get(index))
        .ok_or(CommandError::from_static("ERR timeout is not an integer or out of range"))?;
    if timeout_ms < 0 {
        return Err(CommandError::from_static("ERR timeout is negative"));
    }
    if call.now.unix_ms().checked_add(timeout_ms).is_none() {
        return Err(CommandError::from_static("ERR timeout is out of range"));
    }
    let now_us = call.now.monotonic_us;
    Ok((timeout_ms > 0).then(|| now_us.saturating_add((timeout_ms as u64).saturating_mul(1_000))))
}
