//! Looks up and stores documents. A small document is packed in its entry as normalised text, which is read
//! in place.

use std::cell::RefCell;

use pycluster_config::EventClass;
use pycluster_json::{Document, Normalizer, Patch, ValueRef};
use pycluster_store::collections::PACKED_BYTES_MAX;
use pycluster_store::extension_types::json::{TYPE, root_of};
use pycluster_store::keyspace::{HashedKey, Keys, NewExpiry, NewValue, ValueType, WrongType};

use crate::call::{Call, CommandResult};

thread_local! {
    /// The parser and the output buffer for small documents, which are stored without an allocation.
    static SCRATCH: RefCell<(Normalizer, Vec<u8>)> = const { RefCell::new((Normalizer::new(), Vec::new())) };
}

/// Looks up a document for reading.
#[inline]
pub(super) fn read<'k>(
    keys: &'k mut Keys<'_>,
    key: &HashedKey<'_>,
) -> Result<Option<ValueRef<'k>>, WrongType> {
    keys.collection(key, ValueType::Extension)?.map(|value| root_of(value).ok_or(WrongType)).transpose()
}

/// Looks up a document that the command may modify.
#[inline]
pub(crate) fn read_for_write<'k>(
    keys: &'k mut Keys<'_>,
    key: &HashedKey<'_>,
) -> Result<Option<ValueRef<'k>>, WrongType> {
    keys.collection_for_write(key, ValueType::Extension)?
        .map(|value| root_of(value).ok_or(WrongType))
        .transpose()
}

/// Parses `json` and stores it as the entire document. `exists` is the result of [`read_for_write`].
#[inline]
pub(crate) fn store_json(
    call: &mut Call<'_>,
    key: &HashedKey<'_>,
    json: &[u8],
    exists: bool,
) -> CommandResult {
    if json.len() >= PACKED_BYTES_MAX {
        let document = Document::parse(json)?;
        let bytes = document.memory_bytes() as u64;
        call.check_allocation(bytes, bytes)?;
        store(&mut call.keys, key, document, exists);
        return Ok(());
    }
    SCRATCH.with_borrow_mut(|(normalizer, buffer)| {
        buffer.clear();
        buffer.push(TYPE.packed_tag());
        normalizer.normalize(json, buffer)?;
        if buffer.len() > PACKED_BYTES_MAX {
            // Normalising lengthens a number such as 1e9.
            store(&mut call.keys, key, Document::from_normalized(buffer.split_off(1)), exists);
        } else {
            let value = NewValue::Packed { value_type: ValueType::Extension, bytes: buffer, flag: false };
            store_value(&mut call.keys, key, value, exists);
        }
        Ok(())
    })
}

/// Stores an entire document. `exists` is the result of [`read_for_write`].
pub(super) fn store(keys: &mut Keys<'_>, key: &HashedKey<'_>, document: Document, exists: bool) {
    store_value(keys, key, NewValue::from_extension(Box::new(document), &mut Vec::new()), exists);
}

#[inline]
fn store_value(keys: &mut Keys<'_>, key: &HashedKey<'_>, value: NewValue<'_>, exists: bool) {
    // The preceding lookup has handled an expired key, so `Keys::set` would only repeat it.
    keys.database_mut().set(key, value, if exists { NewExpiry::Keep } else { NewExpiry::None });
}

/// Applies a patch to the document of `old_len` bytes for which it was planned, and records the change. An
/// empty patch has no effect.
pub(crate) fn commit(
    call: &mut Call<'_>,
    key: &HashedKey<'_>,
    old_len: usize,
    patch: &Patch,
    event: &'static str,
) -> CommandResult {
    if patch.is_empty() {
        return Ok(());
    }
    if patch.new_len() > old_len {
        call.check_allocation(patch.new_len() as u64, (patch.new_len() - old_len) as u64)?;
    }
    apply(&mut call.keys, key, patch)?;
    call.record_change(EventClass::MODULE, event, key);
    Ok(())
}

/// Replicates the entire document instead of the command.
pub(super) fn replicate_document(call: &mut Call<'_>, key: &HashedKey<'_>) -> CommandResult {
    if call.is_replicated
        && let Some(root) = read_for_write(&mut call.keys, key)?
    {
        let text = root.as_json().to_vec();
        call.replicate(&[b"JSON.SET", key.bytes, b"$", &text]);
    }
    Ok(())
}

/// Applies a patch to the document for which it was planned.
pub(super) fn apply(keys: &mut Keys<'_>, key: &HashedKey<'_>, patch: &Patch) -> Result<(), WrongType> {
    keys.edit_extension(key, &TYPE, |document: &mut Document| document.apply(patch)).map(drop)
}
