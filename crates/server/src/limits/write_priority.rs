//! Decides which writes a nearly full primary refuses.
//!
//! A worker needs memory to record the job that it has fetched, and loses the job if that fails. A Redis port
//! therefore refuses new jobs before other writes, which lets its workers drain the queue.

use pycluster_protocol::CommandError;
use pycluster_store::evict::Policy;
use pycluster_store::keyspace::Keyspace;

use super::memory::{LAZY_FREES_PER_STEP, counted_bytes};
use crate::server::Server;

/// New jobs leave 1/16 of `maxmemory` free, and follow-up jobs half of that. The records of fetched jobs may exceed
/// the limit by 1/16.
const MARGIN_SHIFT: u32 = 4;

const NEW_JOB_ERROR: CommandError = CommandError::from_static(
    "OOM command not allowed when used memory is close to 'maxmemory': the rest is reserved for the workers of job \
     queues; let them drain the queue, or raise 'maxmemory'",
);

/// The kinds of writes that add data, in the order in which they are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WritePriority {
    NewJob,
    /// A job that a running job enqueues, such as the next step of a chain.
    FollowUpJob,
    Normal,
    /// The record of a job that a worker has popped. It takes about as much memory as the pop has freed.
    FetchedJob,
}

/// Whether [`refusal`] may refuse any write.
#[inline]
pub fn is_nearly_full(keyspace: &Keyspace, server: &Server) -> bool {
    match server.config.maxmemory {
        0 => server.memory.host.is_short(),
        limit_bytes => {
            is_redis_port(server) && keyspace.used_bytes() > limit_bytes - (limit_bytes >> MARGIN_SHIFT)
        }
    }
}

/// Checks a write against [`refusal`], after freeing as much deleted data as it needs under `maxmemory`.
///
/// # Errors
/// An `OOM` error that names the limit.
pub fn check(keyspace: &mut Keyspace, server: &Server, priority: WritePriority) -> Result<(), CommandError> {
    while let Some(error) = refusal(keyspace, server, priority) {
        if server.config.maxmemory == 0 || !keyspace.has_lazy_free_pending() {
            return Err(error);
        }
        keyspace.free_step(LAZY_FREES_PER_STEP);
    }
    Ok(())
}

/// Returns the error for a write that comes too close to `maxmemory`, or that a host has no memory for.
pub fn refusal(keyspace: &Keyspace, server: &Server, priority: WritePriority) -> Option<CommandError> {
    // Writes from a primary or a file have already been acknowledged.
    if !is_nearly_full(keyspace, server)
        || server.ownership.topology.is_replica()
        || server.replication.is_replica()
        || server.persistence.loading.is_active()
    {
        return None;
    }
    if server.config.maxmemory == 0 {
        // The other shards of the host leave its last memory to the workers too.
        let priority = if is_redis_port(server) { priority } else { WritePriority::NewJob };
        return (server.memory.host.refused >= Some(priority)).then(|| server.memory.host.error());
    }
    (counted_bytes(keyspace, server) > job_limit_bytes(server, priority)?).then_some(NEW_JOB_ERROR)
}

/// Returns the usage above which jobs of this priority are refused, if that is below `maxmemory`. A port that
/// evicts has no such limit, because it is always close to `maxmemory`.
pub(crate) fn job_limit_bytes(server: &Server, priority: WritePriority) -> Option<u64> {
    let limit_bytes = server.config.maxmemory;
    let margin_bytes = match priority {
        WritePriority::NewJob => limit_bytes >> MARGIN_SHIFT,
        WritePriority::FollowUpJob => (limit_bytes >> MARGIN_SHIFT) / 2,
        WritePriority::Normal | WritePriority::FetchedJob => return None,
    };
    (limit_bytes > 0 && is_redis_port(server) && server.config.maxmemory_policy == Policy::NoEviction)
        .then_some(limit_bytes - margin_bytes)
}

/// Whether a [`WritePriority::FetchedJob`] write may run although usage exceeds `maxmemory`.
pub fn admits_fetched_job(keyspace: &Keyspace, server: &Server) -> bool {
    let limit_bytes = server.config.maxmemory;
    is_redis_port(server)
        && counted_bytes(keyspace, server).saturating_sub(limit_bytes) <= limit_bytes >> MARGIN_SHIFT
}

/// Whether the node belongs to the shard of a Redis port or a plain port.
#[inline]
fn is_redis_port(server: &Server) -> bool {
    !server.identity.cluster && server.ownership.is_member
}
