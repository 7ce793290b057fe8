//! Stores a command's result as a list, replacing any existing value at the key.

use std::borrow::Cow;

use pycluster_config::EventClass;
use pycluster_store::collections::list::packed::PackedList;
use pycluster_store::collections::list::{EncodedElement, End, Fill, List};
use pycluster_store::collections::{Object, PACKED_BYTES_MAX};
use pycluster_store::keyspace::{NewExpiry, NewValue, ValueType};

use crate::call::{Call, CommandResult};

/// Stores `values` as a list at the key in argument `index` and replies with their count. If `values` is
/// empty, deletes the key.
pub(crate) fn store(
    call: &mut Call<'_>,
    index: usize,
    values: &[Cow<'_, [u8]>],
    event: &'static str,
) -> CommandResult {
    let key = call.key(index);
    if values.is_empty() {
        if call.keys.remove(&key) {
            call.record_change(EventClass::GENERIC, "del", &key);
        }
        call.reply.integer(0);
        return Ok(());
    }
    match build_packed(call, values) {
        Some(bytes) => {
            let value = NewValue::Packed { value_type: ValueType::List, bytes: &bytes, flag: false };
            call.keys.set(&key, value, NewExpiry::None);
        }
        None => {
            let list = Object::List(build_object(call, values));
            call.keys.set(&key, NewValue::Object(Box::new(list)), NewExpiry::None);
        }
    }
    call.record_change(EventClass::LIST, event, &key);
    call.reply.integer(values.len() as i64);
    Ok(())
}

/// Returns the number of bytes that `values` would take in a listpack.
fn listpack_bytes(values: &[Cow<'_, [u8]>]) -> usize {
    values.iter().map(|value| EncodedElement::new(value).listpack_bytes()).sum()
}

fn configured_fill(call: &Call<'_>) -> Fill {
    Fill::new(call.server.config.packed.list_max_listpack_size)
}

/// Encodes `values` as a packed list. Returns `None` if they exceed the packed size limit or the limit of the
/// `listpack` encoding.
fn build_packed(call: &Call<'_>, values: &[Cow<'_, [u8]>]) -> Option<Vec<u8>> {
    let count = u16::try_from(values.len()).ok()?;
    let size: usize = values.iter().map(|value| EncodedElement::new(value).size()).sum();
    if PackedList::COUNT_BYTES + size > PACKED_BYTES_MAX
        || PackedList::EMPTY.would_exceed(configured_fill(call), listpack_bytes(values), values.len())
    {
        return None;
    }
    let mut bytes = count.to_le_bytes().to_vec();
    for value in values {
        EncodedElement::new(value).pieces().iter().for_each(|piece| bytes.extend_from_slice(piece));
    }
    Some(bytes)
}

/// Builds a list object, which is stored outside the key's entry.
fn build_object(call: &mut Call<'_>, values: &[Cow<'_, [u8]>]) -> List {
    let fill = configured_fill(call);
    let mut database = call.keys.database_mut();
    let slabs = database.allocator_and_hasher().0;
    let mut list = List::from_encoded(slabs, &[], 0);
    list.prepare_to_grow(fill, listpack_bytes(values), values.len());
    values.iter().for_each(|value| list.push(slabs, End::Right, value));
    list
}
