//! CAS tokens, and the replication of memcached item metadata.
//!
//! A value is assigned a token when a client first requests one, and loses the token when the value changes.
//! Redis has no command for this metadata, so it is replicated as the argument of an ECHO, which other
//! servers treat as a no-op.
//!
//! Binary responses always include the token, so binary reads and non-quiet writes assign one. A process that
//! assigns more than 1,024 tokens per second runs ahead of the clock. Tokens stay below 2^53 for the first
//! 6e12 assignments, unless SWAPDB has invalidated a larger token of an earlier release. Clients that
//! choose tokens with the `E` flag must keep them unique.

use pycluster_protocol::CommandError;
use pycluster_server::limits::memory::is_exceeded;
use pycluster_store::keyspace::{HashedKey, Item};

use crate::call::Call;

/// Returns the CAS token of an existing key, assigning one if necessary. A token takes memory, so if memory
/// is full and nothing can be evicted, this returns 0, which never matches.
///
/// # Errors
/// The value has no token and this node may not assign one: it is a replica, or its lease has expired.
pub(super) fn ensure_cas_token(call: &mut Call<'_>, key: &HashedKey<'_>) -> Result<u64, CommandError> {
    let item = item_metadata(call, key).unwrap_or_default();
    if item.cas != 0 {
        return Ok(item.cas);
    }
    if call.server.replication.is_replica() {
        return Err(CommandError::READ_ONLY);
    }
    if call.server.ownership.lease.is_expired() {
        return Err(call.server.ownership.lease.error());
    }
    if item.is_default()
        && call.server.memory.pressure.has_no_candidate
        && is_exceeded(call.keys.keyspace, call.server)
    {
        return Ok(0);
    }
    let cas = call.keys.keyspace.cas_generator.next(call.now.unix_ms());
    set_item(call, key, item.with_cas(cas));
    Ok(cas)
}

/// Sets a key's CAS token to a value chosen by the client.
pub(super) fn set_cas_token(call: &mut Call<'_>, key: &HashedKey<'_>, cas: u64) {
    if let Some(item) = item_metadata(call, key) {
        set_item(call, key, item.with_client_cas(cas));
    }
}

/// Returns a key's item metadata, or `None` if the key does not exist. An invalidated CAS token is omitted.
pub(super) fn item_metadata(call: &Call<'_>, key: &HashedKey<'_>) -> Option<Item> {
    call.keys.find_unexpired(key).map(|entry| call.keys.keyspace.memcached_item(&entry))
}

/// Sets and replicates a key's item metadata.
pub(super) fn set_item(call: &mut Call<'_>, key: &HashedKey<'_>, item: Item) {
    call.keys.database_mut().set_item(key, item);
    replicate_item(call, key, item);
}

/// Replicates the item metadata of a value that has just been replicated.
pub(super) fn replicate_item(call: &mut Call<'_>, key: &HashedKey<'_>, item: Item) {
    if call.is_replicated && !item.is_default() {
        call.replicate(&[b"ECHO", &item.encode_record(key.bytes)]);
    }
}

/// Applies a metadata record from a replicated ECHO.
#[cold]
pub(crate) fn apply_metadata_record(call: &mut Call<'_>, message: &[u8]) {
    let Some((item, key)) = Item::decode_record(message) else {
        if let Some(space) = message.iter().position(|byte| *byte == b' ') {
            call.keys.keyspace.apply_state_field(&message[..space], &message[space + 1..]);
        }
        return;
    };
    call.keys.keyspace.cas_generator.observe(item);
    let key = call.keys.hash_key(key);
    call.keys.database_mut().set_item(&key, item);
}
