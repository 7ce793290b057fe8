//! Presents hashes and JSON values to the search crate as documents.

use std::borrow::Cow;
use std::cell::RefCell;

use pycluster_search::{Document, Documents, HashFields};

use super::INDEXED_DB;
use crate::collections::HashView;
use crate::extension_types::json::root_of;
use crate::keyspace::{EntryRef, Keyspace, ValueType};

/// A query that reads more documents than this is a scan, which must not make them look recently used.
const TOUCHED_KEYS_MAX: usize = 128;

/// Calls `visit` with the entry's document, or with `None` for any other type. Hash fields that have expired
/// at `now_ms` are left out, and a hash without other fields is `None` too.
pub(crate) fn with_document(entry: EntryRef<'_>, now_ms: i64, visit: impl FnOnce(Option<Document<'_>>)) {
    match entry.value_type() {
        ValueType::Hash => {
            let hash = HashView::new(entry.collection(), now_ms);
            visit(has_fields(&hash).then_some(Document::Hash(&hash)));
        }
        ValueType::Extension => visit(root_of(entry.collection()).map(Document::Json)),
        _ => visit(None),
    }
}

fn has_fields(hash: &HashView<'_>) -> bool {
    !hash.may_have_expired_fields() || hash.fields().next().is_some()
}

impl HashFields for HashView<'_> {
    fn get(&self, field: &[u8]) -> Option<Cow<'_, [u8]>> {
        self.value(field).map(Cow::Borrowed)
    }

    fn expiry_ms(&self, field: &[u8]) -> Option<i64> {
        // A packed hash has no TTLs.
        if self.is_large() { self.field(field)?.expiry_ms } else { None }
    }

    fn for_each(&self, visit: &mut dyn FnMut(&[u8], &[u8])) {
        self.fields().for_each(|field| visit(field.name, field.value));
    }
}

/// The documents that clients can see at a fixed time.
pub struct VisibleDocuments<'a> {
    keyspace: &'a Keyspace,
    now_ms: i64,
    read_keys: RefCell<Vec<Vec<u8>>>,
}

impl<'a> VisibleDocuments<'a> {
    pub fn new(keyspace: &'a Keyspace, now_ms: i64) -> Self {
        Self { keyspace, now_ms, read_keys: RefCell::default() }
    }

    /// Returns the keys that the query has read, for which the eviction policy must record an access.
    pub fn into_accessed_keys(self) -> Vec<Vec<u8>> {
        Some(self.read_keys.into_inner()).filter(|keys| keys.len() <= TOUCHED_KEYS_MAX).unwrap_or_default()
    }

    fn find(&self, key: &[u8]) -> Option<EntryRef<'a>> {
        let (database, key) = (self.keyspace.database(INDEXED_DB), self.keyspace.hash_key(key));
        database.find(&key).filter(|entry| !entry.is_expired(self.now_ms) && !database.is_hidden(key.slot))
    }
}

impl Documents for VisibleDocuments<'_> {
    fn has_invisible(&self) -> bool {
        self.keyspace.database(INDEXED_DB).hidden_len() > 0
            || self.keyspace.earliest_expiry_ms().is_some_and(|earliest_ms| earliest_ms <= self.now_ms)
    }

    fn is_visible(&self, key: &[u8]) -> bool {
        self.find(key).is_some_and(|entry| {
            entry.value_type() != ValueType::Hash
                || has_fields(&HashView::new(entry.collection(), self.now_ms))
        })
    }

    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Document<'_>)) {
        let Some(entry) = self.find(key) else { return };
        let mut read_keys = self.read_keys.borrow_mut();
        if read_keys.len() <= TOUCHED_KEYS_MAX && read_keys.last().is_none_or(|last| last != key) {
            read_keys.push(key.to_vec());
        }
        drop(read_keys);
        with_document(entry, self.now_ms, |document| document.into_iter().for_each(visit));
    }
}
