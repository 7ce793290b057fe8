//! Creates and looks up sketches. A sketch is always an object, and is never packed.

use pycluster_config::EventClass;
use pycluster_protocol::CommandError;
use pycluster_store::collections::extension::{ExtensionType, ExtensionValue};
use pycluster_store::keyspace::{ExtensionRef, HashedKey, Keys, NewExpiry};

use crate::call::{Call, CommandResult};

/// The maximum size of a new sketch. MIGRATE sends a sketch as one RESTORE, which must fit into the default
/// `proto-max-bulk-len`.
const NEW_SKETCH_BYTES_MAX: usize = 256 << 20;
pub(super) const TOO_LARGE: CommandError =
    CommandError::from_static("ERR the sketch would exceed 256 MiB; reduce its width or depth");

/// A sketch type, with Redis's errors for its keys.
pub(super) trait Sketch: ExtensionValue + Sized {
    const MISSING_KEY: CommandError;
    const EXISTING_KEY: CommandError;

    fn extension_type() -> &'static ExtensionType;
}

/// Stores the result of `new`, which needs `bytes`, at the command's first key, and replies. The key must not
/// exist.
pub(super) fn create<T: Sketch>(
    call: &mut Call<'_>,
    event: &'static str,
    bytes: usize,
    new: impl FnOnce() -> T,
) -> CommandResult {
    let key = call.key(1);
    if call.keys.read_for_write(&key).is_some() {
        return Err(T::EXISTING_KEY);
    }
    // A replayed command can recreate a larger sketch that was loaded from Redis.
    if bytes > NEW_SKETCH_BYTES_MAX && !call.keys.is_replaying() {
        return Err(TOO_LARGE);
    }
    call.check_allocation(bytes as u64, bytes as u64)?;
    call.keys.set_extension(&key, new(), NewExpiry::None);
    call.record_change(EventClass::MODULE, event, &key);
    call.reply.ok();
    Ok(())
}

/// Looks up a sketch that must exist, for reading.
#[inline]
pub(super) fn read<'k, T: Sketch>(
    keys: &'k mut Keys<'_>,
    key: &HashedKey<'_>,
) -> Result<&'k T, CommandError> {
    match keys.extension(key, T::extension_type())? {
        Some(ExtensionRef::Object(sketch)) => Ok(sketch),
        _ => Err(T::MISSING_KEY),
    }
}

/// Modifies a sketch that must exist.
#[inline]
pub(super) fn edit<T: Sketch, R>(
    keys: &mut Keys<'_>,
    key: &HashedKey<'_>,
    edit: impl FnOnce(&mut T) -> R,
) -> Result<R, CommandError> {
    keys.edit_extension(key, T::extension_type(), edit)?.ok_or(T::MISSING_KEY)
}

/// Looks up several sketches that must exist, by the indexes of their keys among the arguments.
pub(crate) fn read_all<'c, T: Sketch>(
    call: &'c mut Call<'_>,
    indexes: impl Iterator<Item = usize>,
) -> Result<Vec<&'c T>, CommandError> {
    let keys: Vec<HashedKey<'_>> = indexes.map(|index| call.key(index)).collect();
    // These lookups handle expiry and record the accesses. Each borrows the keyspace exclusively, so the
    // references come from a second pass.
    for key in &keys {
        read::<T>(&mut call.keys, key)?;
    }
    let database = call.keys.database();
    let find = |key: &HashedKey<'_>| match database.find(key)?.collection().expect_extension() {
        (_, ExtensionRef::Object(value)) => (value as &dyn std::any::Any).downcast_ref(),
        (_, ExtensionRef::Packed(_)) => None,
    };
    keys.iter().map(|key| find(key).ok_or(T::MISSING_KEY)).collect()
}
