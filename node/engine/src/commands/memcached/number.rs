//! The numbers by which clients know values (`cas`), and what is replicated of a value beside its bytes.
//!
//! A value gets a number when somebody asks for it, and loses it when it becomes another. What Redis has no words for is
//! replicated as the argument of an ECHO, which does nothing elsewhere.

use crate::command_table::CommandError;
use crate::commands::call::Call;
use crate::keyspace::{HashedKey, Item};
use crate::memory_limit::is_exceeded;

/// The number of a key's value, which is there. Where memory is full and nothing can be evicted, a value gets none, as that
/// takes room: 0 is one that no value has.
///
/// # Errors
/// It has none, and this node may not give it one.
pub(super) fn number(call: &mut Call<'_>, key: &HashedKey<'_>) -> Result<u64, CommandError> {
    let item = item_of(call, key).unwrap_or_default();
    if item.cas != 0 {
        return Ok(item.cas);
    }
    if call.server.replication.is_replica() {
        return Err(CommandError::READ_ONLY);
    }
    if call.server.lease.is_over() {
        return Err(call.server.lease.error());
    }
    if item.is_usual()
        && call.server.pressure.has_no_candidate
        && is_exceeded(call.keys.keyspace, call.server)
    {
        return Ok(0);
    }
    let cas = call.keys.keyspace.cas_clock.next(call.now.unix_ms());
    set_item(call, key, item.with_number(cas));
    Ok(cas)
}

/// Give a key's value the number that a client has chosen.
pub(super) fn renumber(call: &mut Call<'_>, key: &HashedKey<'_>, number: u64) {
    if let Some(item) = item_of(call, key) {
        set_item(call, key, item.with_chosen_number(number));
    }
}

/// What is kept beside a key's value, as far as it counts; `None`: there is no such key.
pub(super) fn item_of(call: &Call<'_>, key: &HashedKey<'_>) -> Option<Item> {
    call.keys.glance(key).map(|entry| call.keys.keyspace.item(&entry))
}

/// Change what is kept beside a key's value.
pub(super) fn set_item(call: &mut Call<'_>, key: &HashedKey<'_>, item: Item) {
    call.keys.database_mut().set_item(key, item);
    replicate_item(call, key, item);
}

/// Replicate what is kept beside a value that was replicated just now.
pub(super) fn replicate_item(call: &mut Call<'_>, key: &HashedKey<'_>, item: Item) {
    if call.is_replicated && !item.is_usual() {
        call.replicate(&[b"ECHO", &item.record(key.bytes)]);
    }
}

/// Do what such an argument says, where commands are run that were replicated.
#[cold]
pub fn apply_record(call: &mut Call<'_>, message: &[u8]) {
    let Some((item, key)) = Item::read_record(message) else {
        if let Some(blank) = message.iter().position(|byte| *byte == b' ') {
            call.keys.keyspace.take_promise(&message[..blank], &message[blank + 1..]);
        }
        return;
    };
    call.keys.keyspace.cas_clock.note(item);
    let key = call.keys.key(key);
    call.keys.database_mut().set_item(&key, item);
}
