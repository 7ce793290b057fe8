//! Counts the keys of sampled requests for hot-key detection.

use super::prepared::Prepared;
use super::resolve::well_formed;
use crate::clients::{Session, SessionFlags};
use crate::command_table::{FirstKey, Flags, KeyFlags, for_each_key};
use crate::commands::memcached::{Kind, find};
use crate::hot_keys::Use;
use crate::keyspace::HashedKey;
use crate::resp::Args;
use crate::server::Core;

/// Counts the keys that a sampled request is about to access. The sample represents `stands_for` requests.
#[cold]
pub fn count_keys(core: &mut Core, session: &Session, args: Args<'_>, prepared: &Prepared, stands_for: f64) {
    let Ok(entry) = well_formed(prepared.entry, args) else { return };
    let mut keys: Vec<(Use, usize)> = Vec::new();
    let found = for_each_key(entry.spec, args, |flags, index| {
        if !flags.contains(KeyFlags::NOT_KEY) {
            keys.push((if flags.contains(KeyFlags::RO) { Use::Read } else { Use::Write }, index));
        }
    });
    if found.is_ok() {
        count(core, session, args, prepared, &keys, stands_for);
    }
}

/// Like [`count_keys`], for a memcached request. Base64 keys are rare and are skipped.
#[cold]
pub fn count_memcached(
    core: &mut Core,
    session: &Session,
    args: Args<'_>,
    prepared: &Prepared,
    stands_for: f64,
) {
    let (Some(entry), Some(_)) = (prepared.entry, prepared.first_key) else { return };
    let end = if find(args.get(0)).is_some_and(|verb| verb.kind == Kind::Keys) { args.len() } else { 2 };
    let is = if entry.spec.flags.contains(Flags::WRITE) { Use::Write } else { Use::Read };
    let keys: Vec<(Use, usize)> = (1..end).map(|index| (is, index)).collect();
    count(core, session, args, prepared, &keys, stands_for);
}

fn count(
    core: &mut Core,
    session: &Session,
    args: Args<'_>,
    prepared: &Prepared,
    keys: &[(Use, usize)],
    stands_for: f64,
) {
    let Core { keyspace, server, .. } = core;
    if keys.is_empty()
        || session.flags.intersects(SessionFlags::PRIMARY | SessionFlags::SLOT_IMPORT)
        || server.access.is_unauthenticated(session)
    {
        return;
    }
    let looked_at = server.hot_keys.keys_to_look_at(keys.len(), server.now.monotonic_us);
    let first = if keys.len() > looked_at { server.hot_keys.sampler.below(keys.len()) } else { 0 };
    let stands_for = stands_for * keys.len() as f64 / looked_at as f64;
    for number in 0..looked_at {
        let (is, index) = keys[(first + number * keys.len() / looked_at) % keys.len()];
        let key = match prepared.first_key {
            Some(FirstKey { index: at, slot, hash }) if at == index => {
                HashedKey { bytes: args.get(index), slot, hash }
            }
            _ => keyspace.hash_key(args.get(index)),
        };
        if server.identity.cluster && !server.topology.is_of_shard(key.slot) {
            // The request will be redirected to another node.
            continue;
        }
        server.hot_keys.count(session.db, key.bytes, is, stands_for, server.now.monotonic_us);
        if is == Use::Write
            && let Some(entry) = keyspace.database(session.db).find(&key)
        {
            // A growing value is written repeatedly, so sampling writes also finds big keys.
            server.hot_keys.big.offer(session.db, key.bytes, entry.memory_bytes() as u64);
        }
    }
}
