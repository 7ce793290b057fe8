//! Write access to the list stored at a key, in either its packed or its object representation.

use pycluster_config::Config;
use pycluster_memory::SlabAllocator;
use pycluster_protocol::CommandError;
use pycluster_store::collections::list::packed::PackedList;
use pycluster_store::collections::list::{Element, EncodedElement, End, Fill, List};
use pycluster_store::collections::{Object, PACKED_BYTES_MAX};
use pycluster_store::keyspace::{HashedKey, Keys, NewExpiry, NewValue, Splice, ValueType};

use super::value::ListRef;

/// A list object smaller than this is packed again. The threshold is half the packed limit, so that a list
/// near the limit does not convert back and forth.
const REPACK_BYTES_MAX: usize = PACKED_BYTES_MAX / 2;

/// The current representation of a list.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ListRepresentation {
    Missing,
    Packed,
    Object,
}

/// Write access to the list at a key.
pub(crate) struct ListEdit<'c, 'a> {
    keys: &'c mut Keys<'a>,
    key: HashedKey<'c>,
    fill: Fill,
    form: ListRepresentation,
    len: usize,
    /// True if an operation may have shrunk the list enough to change its encoding.
    may_have_shrunk: bool,
}

impl<'c, 'a> ListEdit<'c, 'a> {
    /// Opens the list at `key` for writing. A missing key acts as an empty list.
    ///
    /// # Errors
    /// WRONGTYPE if the key holds another type.
    #[inline]
    pub(crate) fn open(
        keys: &'c mut Keys<'a>,
        config: &Config,
        key: &HashedKey<'c>,
    ) -> Result<Self, CommandError> {
        let fill = Fill::new(config.packed.list_max_listpack_size);
        let (form, len) =
            match keys.collection_for_write(key, ValueType::List)?.and_then(ListRef::from_collection) {
                None => (ListRepresentation::Missing, 0),
                Some(list @ ListRef::Packed(_)) => (ListRepresentation::Packed, list.len()),
                Some(list @ ListRef::Object(_)) => (ListRepresentation::Object, list.len()),
            };
        Ok(Self { keys, key: *key, fill, form, len, may_have_shrunk: false })
    }

    /// Returns the number of elements; 0 means that the key does not exist.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns a read-only view of the list's current contents.
    pub(super) fn get(&mut self) -> Option<ListRef<'_>> {
        match self.keys.peek(&self.key) {
            Some(entry) if self.form != ListRepresentation::Missing => {
                ListRef::from_collection(entry.collection())
            }
            _ => None,
        }
    }

    #[inline]
    fn object_mut(&mut self) -> Option<(&mut List, &mut SlabAllocator)> {
        self.keys.object_mut(&self.key)?.into_list()
    }

    /// Pushes `values` one by one onto `end`, creating the key if needed.
    #[inline]
    pub(crate) fn push(&mut self, end: End, values: &[&[u8]]) {
        let bytes = values.iter().map(|value| value.len()).sum();
        if self.form != ListRepresentation::Object && !self.push_packed(end, values, bytes) {
            self.convert_to_object();
        }
        let fill = self.fill;
        if self.form == ListRepresentation::Object
            && let Some((list, slabs)) = self.object_mut()
        {
            list.prepare_to_grow(fill, bytes, values.len());
            values.iter().for_each(|value| list.push(slabs, end, value));
        }
        self.len += values.len();
    }

    /// Pushes onto a packed list, creating it if needed. Returns false, with no change, if the result would
    /// be too large to stay packed.
    fn push_packed(&mut self, end: End, values: &[&[u8]], bytes: usize) -> bool {
        // Encoding barely shortens values, so skip the encoding for values that cannot fit anyway.
        if bytes > PACKED_BYTES_MAX * 3 || !self.stays_packed(bytes, values.len()) {
            return false;
        }
        let single;
        let pieces;
        let mut joined = Vec::new();
        let encoded: &[&[u8]] = if let [value] = values {
            single = EncodedElement::new(value);
            pieces = single.pieces();
            &pieces
        } else {
            let mut add = |value: &&[u8]| {
                EncodedElement::new(value).pieces().iter().for_each(|piece| joined.extend_from_slice(piece));
            };
            match end {
                End::Left => values.iter().rev().for_each(&mut add),
                End::Right => values.iter().for_each(&mut add),
            }
            pieces = [&joined, &[], &[]];
            &pieces
        };
        self.insert_packed(end, encoded, values.len())
    }

    /// Inserts encoded elements at one end of a packed list. Returns false if the list would become too
    /// large.
    fn insert_packed(&mut self, end: End, encoded: &[&[u8]], count: usize) -> bool {
        let old_bytes = match self.get() {
            Some(ListRef::Packed(list)) => list.bytes().len(),
            _ => 0,
        };
        let added: usize = encoded.iter().map(|piece| piece.len()).sum();
        let Ok(new_len) = u16::try_from(self.len + count) else { return false };
        if old_bytes.max(PackedList::COUNT_BYTES) + added > PACKED_BYTES_MAX {
            return false;
        }
        let count = new_len.to_le_bytes();
        if self.form == ListRepresentation::Missing {
            let bytes = [&count, encoded.concat().as_slice()].concat();
            self.set_packed(&bytes, NewExpiry::None);
            return true;
        }
        match end {
            End::Left => {
                let mut insert: [&[u8]; 4] = [&count, &[], &[], &[]];
                insert[1..=encoded.len()].copy_from_slice(encoded);
                self.splice(0, PackedList::COUNT_BYTES, &insert);
            }
            End::Right => {
                self.splice(old_bytes, 0, encoded);
                self.splice(0, PackedList::COUNT_BYTES, &[&count]);
            }
        }
        true
    }

    /// Returns whether a packed or missing list stays within the listpack limit after adding `count` elements
    /// that total `bytes`.
    fn stays_packed(&mut self, bytes: usize, count: usize) -> bool {
        let fill = self.fill;
        match self.get() {
            Some(ListRef::Packed(list)) => !list.would_exceed(fill, bytes, count),
            Some(ListRef::Object(_)) => false,
            None => !PackedList::EMPTY.would_exceed(fill, bytes, count),
        }
    }

    /// Converts the list to a list object, creating an empty one if the key is missing.
    fn convert_to_object(&mut self) {
        let (elements, count) = match self.get() {
            Some(ListRef::Packed(list)) => (list.elements().to_vec(), list.len()),
            Some(ListRef::Object(_)) => return,
            None => (Vec::new(), 0),
        };
        let expiry = if self.form == ListRepresentation::Missing { NewExpiry::None } else { NewExpiry::Keep };
        let mut database = self.keys.database_mut();
        let list = List::from_encoded(database.allocator_and_hasher().0, &elements, count);
        database.set(&self.key, NewValue::Object(Box::new(Object::List(list))), expiry);
        self.form = ListRepresentation::Object;
    }

    /// Converts the encoding as needed to accept one more element of size `bytes`. Commands call this before
    /// they know whether the element will be stored.
    pub(crate) fn prepare_insert(&mut self, bytes: usize) {
        if self.form == ListRepresentation::Packed && !self.stays_packed(bytes, 1) {
            self.convert_to_object();
        }
        let fill = self.fill;
        if self.form == ListRepresentation::Object
            && let Some((list, _)) = self.object_mut()
        {
            list.prepare_to_grow(fill, bytes, 1);
        }
    }

    /// Inserts an element on the given `side` of the element at `index`. Call
    /// [`prepare_insert`](Self::prepare_insert) first.
    pub(super) fn insert(&mut self, index: usize, side: End, value: &[u8]) {
        let encoded = EncodedElement::new(value);
        if self.can_splice(encoded.size()) {
            let index = index + usize::from(side == End::Right);
            if let Some(at) = self.packed_offset(index) {
                self.splice(at, 0, &encoded.pieces());
                let count = ((self.len + 1) as u16).to_le_bytes();
                self.splice(0, PackedList::COUNT_BYTES, &[&count]);
            }
        } else if let Some((list, slabs)) = self.object_mut() {
            list.insert(slabs, index, side, value);
        }
        self.len += 1;
    }

    /// Replaces the element at `index`, which must be less than `len()`. Call
    /// [`prepare_insert`](Self::prepare_insert) first.
    pub(super) fn replace(&mut self, index: usize, value: &[u8]) {
        let encoded = EncodedElement::new(value);
        if self.can_splice(encoded.size()) {
            if let (Some(from), Some(to)) = (self.packed_offset(index), self.packed_offset(index + 1)) {
                self.splice(from, to - from, &encoded.pieces());
            }
        } else if let Some((list, slabs)) = self.object_mut() {
            list.replace(slabs, index, value);
            self.may_have_shrunk = true;
        }
    }

    /// Returns whether the list is packed and can hold `added` more bytes. If it cannot, converts it to a
    /// list object.
    fn can_splice(&mut self, added: usize) -> bool {
        if let Some(ListRef::Packed(list)) = self.get() {
            let fits = list.bytes().len() + added <= PACKED_BYTES_MAX && list.len() < usize::from(u16::MAX);
            if !fits {
                self.convert_to_object();
            }
            return fits;
        }
        false
    }

    /// Returns the byte offset of element `index` in a packed list, or the end offset if `index` equals the
    /// length.
    fn packed_offset(&mut self, index: usize) -> Option<usize> {
        match self.get() {
            Some(ListRef::Packed(list)) => Some(list.offset_of_index(index)),
            _ => None,
        }
    }

    /// Like [`remove_range`](Self::remove_range), but first passes each element to `visit`, iterating in the
    /// direction `towards`.
    #[inline]
    pub(crate) fn take_range(
        &mut self,
        start: usize,
        count: usize,
        towards: End,
        visit: impl FnMut(Element<'_>),
    ) {
        let first = if towards == End::Right { start } else { start + count.max(1) - 1 };
        self.remove_range_with(start, count, |list| list.iter(first, towards).take(count).for_each(visit));
    }

    /// Removes `count` elements starting at `start`; the range must be in bounds. The elements are not
    /// visited, so the cost does not depend on `count`. Removing the last element deletes the key. Call
    /// [`repack_if_small`](Self::repack_if_small) afterwards.
    pub(super) fn remove_range(&mut self, start: usize, count: usize) {
        self.remove_range_with(start, count, |_| ());
    }

    #[inline]
    fn remove_range_with(&mut self, start: usize, count: usize, before_removal: impl FnOnce(ListRef<'_>)) {
        if count == 0 {
            return;
        }
        self.len -= count;
        if self.form == ListRepresentation::Object && self.len > 0 {
            return self.remove_range_from_object(start, count, before_removal);
        }
        let Some(list) = self.get() else { return };
        before_removal(list);
        if self.len == 0 {
            self.keys.remove(&self.key);
            self.form = ListRepresentation::Missing;
        } else if let (Some(from), Some(to)) = (self.packed_offset(start), self.packed_offset(start + count))
        {
            let remaining = (self.len as u16).to_le_bytes();
            if start == 0 {
                self.splice(0, to, &[&remaining]);
            } else {
                self.splice(from, to - from, &[]);
                self.splice(0, PackedList::COUNT_BYTES, &[&remaining]);
            }
        }
    }

    #[inline]
    fn remove_range_from_object(
        &mut self,
        start: usize,
        count: usize,
        before_removal: impl FnOnce(ListRef<'_>),
    ) {
        let Some((list, slabs)) = self.object_mut() else { return };
        before_removal(ListRef::Object(list));
        let removed = list.remove_range(slabs, start, count);
        self.may_have_shrunk = list.is_one_node();
        if !removed.is_empty() {
            self.keys.keyspace.dispose(Object::List(removed));
        }
    }

    /// Removes up to `limit` elements equal to `value`, starting at the end `from`, and returns how many were
    /// removed. Removing the last element deletes the key. Call [`repack_if_small`](Self::repack_if_small)
    /// afterwards.
    pub(super) fn remove_equal(&mut self, value: &[u8], from: End, limit: usize) -> usize {
        self.may_have_shrunk = true;
        let removed = if self.form == ListRepresentation::Object {
            self.object_mut().map_or(0, |(list, slabs)| list.remove_equal(slabs, value, from, limit))
        } else {
            self.remove_equal_packed(value, from, limit)
        };
        self.len -= removed;
        if self.len == 0 {
            self.keys.remove(&self.key);
            self.form = ListRepresentation::Missing;
        }
        removed
    }

    fn remove_equal_packed(&mut self, value: &[u8], from: End, limit: usize) -> usize {
        let Some(ListRef::Packed(list)) = self.get() else { return 0 };
        let (retained, removed) = list.without_matches(&EncodedElement::new(value), from, limit);
        let old_bytes = list.bytes().len();
        if removed > 0 {
            let count = ((self.len - removed) as u16).to_le_bytes();
            self.splice(0, old_bytes, &[&count, &retained]);
        }
        removed
    }

    /// After removals or replacements, converts a list that has become small back to the `listpack` encoding,
    /// and packs it if it fits.
    #[inline]
    pub(crate) fn repack_if_small(&mut self) {
        if self.form != ListRepresentation::Object || !self.may_have_shrunk {
            return;
        }
        let fill = self.fill;
        let Some((list, _)) = self.object_mut() else { return };
        list.convert_after_shrinking(fill);
        let Some((elements, count)) = list.listpack_elements() else { return };
        if elements.len() < REPACK_BYTES_MAX {
            let bytes = [&(count as u16).to_le_bytes(), elements].concat();
            self.set_packed(&bytes, NewExpiry::Keep);
        }
    }

    fn set_packed(&mut self, bytes: &[u8], expiry: NewExpiry) {
        let value = NewValue::Packed { value_type: ValueType::List, bytes, flag: false };
        self.keys.database_mut().set(&self.key, value, expiry);
        self.form = ListRepresentation::Packed;
    }

    #[inline]
    fn splice(&mut self, at: usize, remove: usize, insert: &[&[u8]]) {
        self.keys.splice(&self.key, Splice { at, remove, insert });
    }
}
