//! Stores a command's result as a sorted set, replacing any existing value at the key.

use pycluster_config::EventClass;
use pycluster_store::collections::sorted_set::{ScoredMember, SortedSet, packed};
use pycluster_store::collections::{Object, PACKED_BYTES_MAX};
use pycluster_store::keyspace::{NewExpiry, NewValue, ValueType};

use super::edit::ZsetLimits;
use crate::call::{Call, CommandResult};

/// Stores `members` at the key in argument `index` and replies with their count. The members must be distinct
/// but need not be sorted. If there are none, deletes the key.
pub(crate) fn store<'m>(
    call: &mut Call<'_>,
    index: usize,
    members: impl Iterator<Item = ScoredMember<'m>>,
    event: &'static str,
) -> CommandResult {
    let key = call.key(index);
    let mut members: Vec<ScoredMember<'m>> = members.collect();
    if members.is_empty() {
        if call.keys.remove(&key) {
            call.record_change(EventClass::GENERIC, "del", &key);
        }
        call.reply.integer(0);
        return Ok(());
    }
    let limits = ZsetLimits::from_config(&call.server.config);
    let longest = members.iter().map(|member| member.member.len()).max().unwrap_or(0);
    let count = members.len();
    let skiplist = count > limits.entries || longest > limits.value_bytes;
    if !skiplist {
        members.iter_mut().for_each(|member| member.score += 0.0);
    }
    members.sort_by(|one, other| one.compare(*other));
    let size_upper_bound: usize = members.iter().map(|member| member.member.len() + 14).sum();
    let mut bytes = Vec::new();
    if !skiplist && size_upper_bound < 2 * PACKED_BYTES_MAX {
        members.iter().for_each(|member| packed::push(&mut bytes, *member));
    }
    if bytes.is_empty() || bytes.len() > PACKED_BYTES_MAX {
        let mut database = call.keys.database_mut();
        let (slabs, hasher) = database.allocator_and_hasher();
        let mut set = SortedSet::new(hasher, skiplist);
        members.iter().for_each(|member| set.insert(slabs, *member));
        database.set(&key, NewValue::Object(Box::new(Object::SortedSet(set))), NewExpiry::None);
    } else {
        let value = NewValue::Packed { value_type: ValueType::SortedSet, bytes: &bytes, flag: false };
        call.keys.set(&key, value, NewExpiry::None);
    }
    call.record_change(EventClass::SORTED_SET, event, &key);
    call.reply.integer(count as i64);
    Ok(())
}
