//! Cleanup after a collection has been modified.

use super::call::Call;
use crate::config::EventClass;
use crate::keyspace::HashedKey;

/// The state of a collection after an edit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Edited {
    /// The collection is empty, so its key must be removed.
    Emptied,
    Filled,
    /// A hash whose field expiries need tracking: it has expiring fields, or has just lost its last one.
    WithExpiries,
}

/// Finishes an edit. Removes an emptied collection and records the `del` event, or updates active expiry for
/// a hash's fields.
#[inline]
pub(super) fn end_edit(call: &mut Call<'_>, key: &HashedKey<'_>, edited: Edited) {
    match edited {
        Edited::Filled => {}
        Edited::WithExpiries => call.keys.database_mut().track_fields(key),
        Edited::Emptied => {
            if call.keys.remove(key) {
                call.noted(EventClass::GENERIC, "del", key);
            }
        }
    }
}
