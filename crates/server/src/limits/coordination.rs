//! Enforces `coordination-memory-max`, the limit on the memory of the keys that are protected from eviction by
//! default. At the limit, writes that would add to these keys fail, so that the rest of the cache survives.

use pycluster_config::Config;
use pycluster_protocol::CommandError;
use pycluster_resp::Args;
use pycluster_store::evict::{Policy, is_coordination_write};
use pycluster_store::keyspace::{Keys, Keyspace};

/// Approximate memory of a key or an element, in addition to the arguments that wrote it.
const WRITE_OVERHEAD_BYTES: u64 = 32;

/// Returns the limit in bytes. There is none on a node that never evicts.
#[inline]
pub fn limit_bytes(config: &Config) -> Option<u64> {
    if evicts(config) { config.maxmemory_coordination.limit_bytes(config.maxmemory) } else { None }
}

/// Checks the command `name` against the limit, if it writes a coordination key. Only a journal is refused
/// once it exists, so that existing locks and rate limits keep working. A sliding window bounds its own length.
///
/// # Errors
/// An `OOM` error that names the setting.
pub fn check_write(
    keys: &mut Keys<'_>,
    config: &Config,
    name: &str,
    args: Args<'_>,
) -> Result<(), CommandError> {
    let Some(limit_bytes) = limit_bytes(config) else { return Ok(()) };
    if keys.is_replaying() || !is_coordination_write(name, args, keys.now_ms.saturating_mul(1_000)) {
        return Ok(());
    }
    let exists = keys.find_unexpired(&keys.hash_key(args.get(1))).is_some();
    if exists && name == "set" {
        return Ok(());
    }
    let bytes: u64 = args.iter_from(1).map(|arg| arg.len() as u64).sum();
    keys.keyspace.measure_coordination_write(bytes + WRITE_OVERHEAD_BYTES, limit_bytes);
    let used_bytes = keys.keyspace.coordination_usage().bytes;
    if used_bytes < limit_bytes || (exists && name == "rpush") {
        return Ok(());
    }
    Err(CommandError::new(format!(
        "OOM locks, rate limits and write-behind changes are never evicted and use {used_bytes} bytes, but \
         'coordination-memory-max' allows {limit_bytes}; raise it or 'maxmemory'"
    )))
}

/// Advances the measurement for one timer tick. Returns true while writes are refused, so that the node
/// quickly notices when memory has been freed.
pub(crate) fn run_slice(keyspace: &mut Keyspace, config: &Config, now_unix_us: i64) -> bool {
    if !evicts(config) {
        keyspace.reset_coordination_usage();
        return false;
    }
    keyspace.measure_coordination_step(now_unix_us);
    limit_bytes(config).is_some_and(|limit_bytes| keyspace.coordination_usage().bytes >= limit_bytes)
}

#[inline]
fn evicts(config: &Config) -> bool {
    config.maxmemory > 0 && config.maxmemory_policy != Policy::NoEviction
}
