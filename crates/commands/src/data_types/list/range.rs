//! Index-based list commands: LINDEX, LRANGE, LTRIM, LSET and LLEN.

use pycluster_config::EventClass;
use pycluster_protocol::{CommandError, Flags, Group, KeyFlags, KeySpec};
use pycluster_store::collections::list::End;

use super::edit::ListEdit;
use super::value::ListRef;
use super::{notify_removed, reply_element};
use crate::Command;
use crate::call::{Call, CommandResult};

/// Resolves an index into a list of `length` elements; a negative index counts from the end. Returns `None`
/// if it is out of range.
pub(super) fn resolve_index(length: usize, signed_index: i64) -> Option<usize> {
    let index = if signed_index < 0 { signed_index.checked_add(length as i64)? } else { signed_index };
    usize::try_from(index).ok().filter(|index| *index < length)
}

/// Clamps the inclusive range from `start` to `end` to `length` elements and returns its first index and its
/// length. Negative indexes count from the end.
pub(crate) fn resolve_range(length: usize, start: i64, end: i64) -> (usize, usize) {
    let length = length as i64;
    let from = if start < 0 { start.saturating_add(length).max(0) } else { start };
    let to = if end < 0 { end.saturating_add(length) } else { end.min(length - 1) };
    if from > to || from >= length { (0, 0) } else { (from as usize, (to - from + 1) as usize) }
}

/// LINDEX key index
fn lindex(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let signed_index = call.parse_integer(2);
    let Some(list) = ListRef::read(&mut call.keys, &key)? else {
        call.reply.null();
        return Ok(());
    };
    let element =
        resolve_index(list.len(), signed_index?).and_then(|index| list.iter(index, End::Right).next());
    match element {
        Some(element) => reply_element(call.reply, element),
        None => call.reply.null(),
    }
    Ok(())
}

/// LRANGE key start stop
fn lrange(call: &mut Call<'_>) -> CommandResult {
    let (start, end) = (call.parse_integer(2)?, call.parse_integer(3)?);
    let key = call.key(1);
    let Some(list) = ListRef::read(&mut call.keys, &key)? else {
        call.reply.array(0);
        return Ok(());
    };
    let (first, count) = resolve_range(list.len(), start, end);
    call.reply.array(count);
    for element in list.iter(first, End::Right).take(count) {
        reply_element(call.reply, element);
    }
    Ok(())
}

/// LTRIM key start stop
fn ltrim(call: &mut Call<'_>) -> CommandResult {
    let (start, end) = (call.parse_integer(2)?, call.parse_integer(3)?);
    let key = call.key(1);
    let mut list = ListEdit::open(&mut call.keys, &call.server.config, &key)?;
    let length = list.len();
    if length > 0 {
        let (first, count) = resolve_range(length, start, end);
        let range_end = first + count;
        list.remove_range(range_end, length - range_end);
        list.remove_range(0, first.min(list.len()));
        list.repack_if_small();
        let remaining = list.len();
        if remaining < length {
            notify_removed(call, "ltrim", &key, remaining);
        } else {
            // As in Valkey, a no-op LTRIM invalidates WATCH but does not increment the dirty counter.
            call.record_extra_event(EventClass::LIST, "ltrim", &key);
        }
    }
    call.reply.ok();
    Ok(())
}

/// LSET key index element
fn lset(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let signed_index = call.parse_integer(2);
    let value = call.args.get(3);
    let mut list = ListEdit::open(&mut call.keys, &call.server.config, &key)?;
    if list.len() == 0 {
        return Err(CommandError::NO_SUCH_KEY);
    }
    let signed_index = signed_index?;
    list.prepare_insert(value.len());
    let index = resolve_index(list.len(), signed_index).ok_or(CommandError::INDEX_OUT_OF_RANGE)?;
    list.replace(index, value);
    list.repack_if_small();
    call.record_change(EventClass::LIST, "lset", &key);
    call.reply.ok();
    Ok(())
}

const READ_KEY: &[KeySpec] = &[KeySpec::one(1, KeyFlags::RO.union(KeyFlags::ACCESS))];

/// LLEN key
fn llen(call: &mut Call<'_>) -> CommandResult {
    let key = call.key(1);
    let length = ListRef::read(&mut call.keys, &key)?.map_or(0, ListRef::len);
    call.reply.integer(length as i64);
    Ok(())
}

pub(super) const TABLE: &[Command] = &[
    Command::new("lindex", 3, Group::List, lindex)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .usage("key index")
        .with_docs("1.0.0", "Return the list element at an index."),
    Command::new("lrange", 4, Group::List, lrange)
        .flags(Flags::READONLY)
        .keys(READ_KEY)
        .usage("key start stop")
        .with_docs("1.0.0", "Return the list elements in an index range."),
    Command::new("ltrim", 4, Group::List, ltrim)
        .flags(Flags::WRITE)
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::DELETE))])
        .usage("key start stop")
        .with_docs("1.0.0", "Trim a list to an index range."),
    Command::new("lset", 4, Group::List, lset)
        .flags(Flags::WRITE.union(Flags::DENYOOM))
        .keys(&[KeySpec::one(1, KeyFlags::RW.union(KeyFlags::UPDATE))])
        .usage("key index element")
        .with_docs("1.0.0", "Replace the list element at an index."),
    Command::new("llen", 2, Group::List, llen)
        .flags(Flags::READONLY.union(Flags::FAST))
        .keys(&[KeySpec::one(1, KeyFlags::RO)])
        .usage("key")
        .with_docs("1.0.0", "Count the elements in a list."),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn negative_indexes_count_from_the_end() {
        assert_eq!(resolve_index(3, -3), Some(0));
        assert_eq!((resolve_index(3, -4), resolve_index(3, 3), resolve_index(0, 0)), (None, None, None));
        assert_eq!(resolve_range(5, 1, -2), (1, 3));
        assert_eq!(resolve_range(5, -100, 100), (0, 5));
        assert_eq!(resolve_range(5, i64::MIN, i64::MAX), (0, 5));
        for (start, end) in [(3, 2), (5, 9), (0, -6), (i64::MAX, i64::MAX), (i64::MIN, i64::MIN)] {
            assert_eq!(resolve_range(5, start, end), (0, 0), "{start} {end}");
        }
    }
}
