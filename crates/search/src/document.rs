//! The interfaces through which an index reads the keyspace.

use std::borrow::Cow;

use pycluster_json::ValueRef;

/// The fields of a hash.
pub trait HashFields {
    fn get(&self, field: &[u8]) -> Option<Cow<'_, [u8]>>;
    /// The Unix time in milliseconds at which a field expires, if it has a TTL.
    fn expiry_ms(&self, _field: &[u8]) -> Option<i64> {
        None
    }
    fn for_each(&self, visit: &mut dyn FnMut(&[u8], &[u8]));
}

/// The value of a key that an index can cover.
#[derive(Clone, Copy)]
pub enum Document<'a> {
    Hash(&'a dyn HashFields),
    Json(ValueRef<'a>),
}

/// The keyspace, as a query reads it.
pub trait Documents {
    /// False if every indexed key is visible, so that [`Self::is_visible`] need not be called.
    fn has_invisible(&self) -> bool;
    /// False for a key that has expired but is not deleted yet, or that is in a slot of another shard.
    fn is_visible(&self, key: &[u8]) -> bool;
    /// Calls `visit` with the value of `key`, if it is a hash or a JSON document.
    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Document<'_>));
}
