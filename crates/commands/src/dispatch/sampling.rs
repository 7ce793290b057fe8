//! Counts the keys of sampled requests for hot-key detection and usage statistics.

use pycluster_protocol::memcached::Kind;
use pycluster_protocol::{FirstKey, Flags, KeyFlags, for_each_key};
use pycluster_resp::Args;
use pycluster_server::Core;
use pycluster_server::clients::{Session, SessionFlags};
use pycluster_server::observe::hot_keys::AccessType;
use pycluster_store::keyspace::HashedKey;
use pycluster_store::sampling::KeyEvent;

use super::prepared::PreparedRequest;
use crate::memcached::find;
use crate::registry;

/// Counts the keys that a sampled request is about to access. The sample represents `weight` requests.
#[cold]
pub fn count_keys(
    core: &mut Core,
    session: &Session,
    args: Args<'_>,
    prepared: &PreparedRequest,
    weight: f64,
) {
    let (args, prepared) = if prepared.has_token { prepared.unwrap_token(args) } else { (args, *prepared) };
    let Ok(entry) = registry().resolve_and_check_arity(prepared.entry, args) else { return };
    let mut keys: Vec<(AccessType, usize)> = Vec::new();
    let found = for_each_key(entry.spec, args, |flags, index| {
        if !flags.contains(KeyFlags::NOT_KEY) {
            keys.push((
                if flags.contains(KeyFlags::RO) { AccessType::Read } else { AccessType::Write },
                index,
            ));
        }
    });
    if found.is_ok() {
        record_key_accesses(core, session, args, &prepared, &keys, weight);
    }
}

/// Like [`count_keys`], for a memcached request. Base64 keys are rare and are skipped.
#[cold]
pub fn count_memcached_keys(
    core: &mut Core,
    session: &Session,
    args: Args<'_>,
    prepared: &PreparedRequest,
    weight: f64,
) {
    let (Some(entry), Some(_)) = (prepared.entry, prepared.first_key) else { return };
    let end = if find(args.get(0)).is_some_and(|verb| verb.kind == Kind::MultiKey) { args.len() } else { 2 };
    let key_use = if entry.spec.flags.contains(Flags::WRITE) { AccessType::Write } else { AccessType::Read };
    let keys: Vec<(AccessType, usize)> = (1..end).map(|index| (key_use, index)).collect();
    record_key_accesses(core, session, args, prepared, &keys, weight);
}

fn record_key_accesses(
    core: &mut Core,
    session: &Session,
    args: Args<'_>,
    prepared: &PreparedRequest,
    keys: &[(AccessType, usize)],
    weight: f64,
) {
    let Core { keyspace, server, .. } = core;
    if keys.is_empty()
        || session.flags.intersects(SessionFlags::PRIMARY | SessionFlags::SLOT_IMPORT)
        || server.access.is_unauthenticated(session)
    {
        return;
    }
    let sample_count = server.monitoring.hot_keys.keys_to_sample(keys.len(), server.now.monotonic_us);
    let first = if keys.len() > sample_count {
        server.monitoring.hot_keys.sampler.random_below(keys.len())
    } else {
        0
    };
    let weight = weight * keys.len() as f64 / sample_count as f64;
    for number in 0..sample_count {
        let (key_use, index) = keys[(first + number * keys.len() / sample_count) % keys.len()];
        let key = match prepared.first_key {
            Some(FirstKey { index: at, slot, hash }) if at == index => {
                HashedKey { bytes: args.get(index), slot, hash }
            }
            _ => keyspace.hash_key(args.get(index)),
        };
        if server.identity.cluster && !server.ownership.topology.is_owned_by_shard(key.slot) {
            // The request will be redirected to another node.
            continue;
        }
        server.monitoring.hot_keys.record_access(
            session.db,
            key.bytes,
            key_use,
            weight,
            server.now.monotonic_us,
        );
        if key_use == AccessType::Read {
            server.monitoring.hot_keys.read_log.push(KeyEvent {
                db: session.db,
                name: key.bytes,
                weight,
                time_us: server.now.monotonic_us,
                is_hit: keyspace.find_unexpired(session.db, &key, server.now.unix_ms()).is_some(),
            });
        } else if let Some(entry) = keyspace.database(session.db).find(&key) {
            // A growing value is written repeatedly, so sampling writes also finds big keys.
            server.monitoring.hot_keys.big_keys.offer(session.db, key.bytes, entry.memory_bytes() as u64);
        }
    }
}
