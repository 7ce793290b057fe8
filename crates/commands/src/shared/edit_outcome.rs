//! Cleanup after a collection has been modified.

use pycluster_config::EventClass;
use pycluster_store::keyspace::HashedKey;

use crate::call::Call;

/// The state of a collection after an edit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EditOutcome {
    /// The collection is empty, so its key must be removed.
    Emptied,
    NonEmpty,
    /// A hash whose field expiries need tracking: it has expiring fields, or has just lost its last expiring
    /// field.
    WithExpiries,
}

/// Finishes an edit. Removes an emptied collection and records the `del` event, or updates active expiry for
/// a hash's fields.
#[inline]
pub(crate) fn finish_edit(call: &mut Call<'_>, key: &HashedKey<'_>, outcome: EditOutcome) {
    match outcome {
        EditOutcome::NonEmpty => {}
        EditOutcome::WithExpiries => call.keys.database_mut().track_field_expiry(key),
        EditOutcome::Emptied => {
            if call.keys.remove(key) {
                call.record_extra_event(EventClass::GENERIC, "del", key);
            }
        }
    }
}
