//! Limits the buffers of RESTORECHUNK and the values of RESTOREFROM.
//!
//! Like the request of a RESTORE, a restore buffer does not count towards `maxmemory` and is never evicted.

use pycluster_protocol::CommandError;
use pycluster_store::keyspace::{HashedKey, Keys, Keyspace, RESTORE_BUFFERS_MAX, is_restore_buffer_key};
use pycluster_system::spare_memory::SpareMemory;

use super::memory::{counted_bytes, request_bytes_max};
use super::write_priority::{WritePriority, refusal};
use crate::server::Server;

/// All buffers together may take this multiple of `maxmemory`. `restore` sends up to four values at once, and
/// each may evict half of the limit.
const LIMIT_FACTOR: u64 = 2;
/// A value may exceed the available memory by 1/20 of `maxmemory`, because a node's overhead varies.
const TOLERANCE_DIVISOR: u64 = 20;

const BUFFER_LIMIT_ERROR: CommandError = CommandError::from_static(
    "OOM restore buffers are limited to 64 keys and to twice 'maxmemory'; delete abandoned ones or raise 'maxmemory'",
);
const MEMORY_SHORTAGE_ERROR: CommandError = CommandError::from_static(
    "OOM the machine or cgroup has no memory left for the restore buffer; add memory, or delete the key to replace",
);

/// Checks that `buffer` may grow by `chunk_bytes`.
///
/// # Errors
/// An `OOM` error that names the limit.
pub fn check_chunk(
    keys: &mut Keys<'_>,
    server: &Server,
    buffer: &HashedKey<'_>,
    chunk_bytes: u64,
) -> Result<(), CommandError> {
    let limit_bytes = server.config.maxmemory;
    keys.keyspace.prune_restore_buffers();
    if keys.is_replaying() {
        return Ok(());
    }
    if limit_bytes == 0 {
        return refusal(keys.keyspace, server, WritePriority::Normal).map_or(Ok(()), Err);
    }
    if !is_restore_buffer_key(buffer.bytes) {
        // A list with any other name counts towards the limit.
        return if is_full(keys.keyspace, server) { Err(CommandError::OUT_OF_MEMORY) } else { Ok(()) };
    }
    let count = usize::from(!keys.exists(buffer)) + keys.keyspace.restore_buffer_count();
    let held_bytes = keys.keyspace.restore_buffer_bytes();
    let needed_bytes = held_bytes + chunk_bytes;
    if count > RESTORE_BUFFERS_MAX || needed_bytes > limit_bytes.saturating_mul(LIMIT_FACTOR) {
        return Err(BUFFER_LIMIT_ERROR);
    }
    if counted_bytes(keys.keyspace, server) + needed_bytes > limit_bytes
        && needed_bytes > SpareMemory::read().buffer_limit_bytes(held_bytes)
    {
        return Err(MEMORY_SHORTAGE_ERROR);
    }
    Ok(())
}

/// Returns the maximum size of a value that RESTOREFROM may store in place of `replaced_bytes`.
pub fn value_bytes_max(keyspace: &Keyspace, server: &Server, replaced_bytes: u64) -> u64 {
    let limit_bytes = server.config.maxmemory;
    let extra_bytes = replaced_bytes + limit_bytes / TOLERANCE_DIVISOR;
    if is_full(keyspace, server) {
        // The chunks themselves may have filled the replication backlog.
        let backlog_bytes = server.stream.log.len().min(server.config.backlog_bytes());
        limit_bytes
            .saturating_add(extra_bytes + backlog_bytes)
            .saturating_sub(counted_bytes(keyspace, server))
    } else {
        request_bytes_max(keyspace, server, 0, 0).saturating_add(extra_bytes)
    }
}

/// Whether usage exceeds the limit and no key can be evicted.
fn is_full(keyspace: &Keyspace, server: &Server) -> bool {
    let limit_bytes = server.config.maxmemory;
    limit_bytes > 0
        && server.memory.pressure.has_no_candidate
        && counted_bytes(keyspace, server) > limit_bytes
}
