//! Write access to the sorted set stored at a key, in either its packed or its object representation.

use pycluster_config::Config;
use pycluster_memory::SlabAllocator;
use pycluster_protocol::CommandError;
use pycluster_store::collections::length::LengthPrefix;
use pycluster_store::collections::sorted_set::packed::{self, PackedScore};
use pycluster_store::collections::sorted_set::{Boundary, Direction, ScoredMember, SortedSet};
use pycluster_store::collections::{Object, PACKED_BYTES_MAX};
use pycluster_store::keyspace::{Collection, HashedKey, Keys, NewExpiry, NewValue, Splice, ValueType};

use super::value::ZsetRef;

/// The limits up to which a sorted set reports the `listpack` encoding.
#[derive(Clone, Copy)]
pub(super) struct ZsetLimits {
    pub entries: usize,
    pub value_bytes: usize,
}

impl ZsetLimits {
    /// Reads the limits from the configuration.
    pub(crate) fn from_config(config: &Config) -> Self {
        Self {
            entries: usize::try_from(config.packed.zset_max_listpack_entries).unwrap_or(0),
            value_bytes: usize::try_from(config.packed.zset_max_listpack_value).unwrap_or(usize::MAX),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ZsetRepresentation {
    Missing,
    Packed,
    Object,
}

/// Write access to the sorted set at a key.
pub(crate) struct ZsetEdit<'c, 'a> {
    keys: &'c mut Keys<'a>,
    key: HashedKey<'c>,
    limits: ZsetLimits,
    form: ZsetRepresentation,
}

impl<'c, 'a> ZsetEdit<'c, 'a> {
    /// Opens the sorted set at `key` for writing. A missing key acts as an empty set.
    ///
    /// # Errors
    /// WRONGTYPE if the key holds another type.
    #[inline]
    pub(crate) fn open(
        keys: &'c mut Keys<'a>,
        config: &Config,
        key: &HashedKey<'c>,
    ) -> Result<Self, CommandError> {
        let form = match keys.collection_for_write(key, ValueType::SortedSet)? {
            None => ZsetRepresentation::Missing,
            Some(Collection::Packed { .. }) => ZsetRepresentation::Packed,
            Some(Collection::Object(_)) => ZsetRepresentation::Object,
        };
        Ok(Self { keys, key: *key, limits: ZsetLimits::from_config(config), form })
    }

    /// Returns whether the key does not exist.
    pub(crate) fn is_missing(&self) -> bool {
        self.form == ZsetRepresentation::Missing
    }

    /// Returns a read-only view of the set's current contents.
    pub(crate) fn get(&mut self) -> Option<ZsetRef<'_>> {
        match self.keys.peek(&self.key) {
            Some(entry) if self.form != ZsetRepresentation::Missing => {
                ZsetRef::from_collection(entry.collection())
            }
            _ => None,
        }
    }

    #[inline]
    fn object_mut(&mut self) -> Option<(&mut SortedSet, &mut SlabAllocator)> {
        self.keys.object_mut(&self.key)?.into_sorted_set()
    }

    /// Chooses the encoding for `count` incoming members, one of which is `value_bytes` long. If the members
    /// exceed the listpack limits, the set switches to `skiplist`, even if it already contains those members.
    pub(crate) fn prepare_for_members(&mut self, count: usize, value_bytes: usize) {
        let exceeds = count > self.limits.entries
            || (self.form == ZsetRepresentation::Missing && value_bytes > self.limits.value_bytes);
        if exceeds {
            self.convert_to_skiplist();
        }
    }

    /// Calls `decide` with the member's current score and stores the score that it returns. `None` leaves the
    /// set unchanged.
    #[inline]
    pub(crate) fn update(&mut self, member: &[u8], decide: impl FnOnce(Option<f64>) -> Option<f64>) {
        if self.form != ZsetRepresentation::Object {
            return self.update_packed(member, decide);
        }
        let limits = self.limits;
        let Some((set, slabs)) = self.object_mut() else { return };
        let len = set.len();
        let skiplist = set.skiplist;
        let mut is_new = false;
        set.update(slabs, member, |old| {
            is_new = old.is_none();
            // Adding 0.0 normalizes negative zero, which Redis's listpack cannot store.
            decide(old).map(|score| if skiplist { score } else { score + 0.0 })
        });
        if is_new && set.len() > len && (set.len() > limits.entries || member.len() > limits.value_bytes) {
            set.skiplist = true;
        }
    }

    fn update_packed(&mut self, member: &[u8], decide: impl FnOnce(Option<f64>) -> Option<f64>) {
        let limits = self.limits;
        let bytes = match self.get() {
            Some(ZsetRef::Packed(bytes)) => bytes,
            _ => &[],
        };
        let mut count = 0;
        let found =
            packed::members(bytes).inspect(|_| count += 1).find(|found| found.scored.member == member);
        let Some(score) = decide(found.map(|found| found.scored.score)) else { return };
        // Adding 0.0 normalizes negative zero, which Redis's listpack cannot store.
        let new = ScoredMember { score: score + 0.0, member };
        let offset = packed::locate(bytes, &Boundary::At(new)).1;
        let old = found.map(|found| (found.start, found.end));
        let old_bytes = bytes.len();
        if old.is_none() && (count + 1 > limits.entries || member.len() > limits.value_bytes) {
            self.convert_to_skiplist();
            return self.insert_into_object(ScoredMember { score, member });
        }
        let (score, length) = (PackedScore::new(new.score), LengthPrefix::new(member.len()));
        let insert = [score.as_bytes(), length.as_bytes(), member];
        let added: usize = insert.iter().map(|piece| piece.len()).sum();
        match old {
            _ if old_bytes + added > PACKED_BYTES_MAX => {
                self.convert_to_object(false);
                self.insert_into_object(new);
            }
            None if self.form == ZsetRepresentation::Missing => self.create_packed(&insert.concat()),
            None => self.splice(offset, 0, &insert),
            Some((start, end)) if (start..=end).contains(&offset) => self.splice(start, end - start, &insert),
            Some((start, end)) if offset < start => {
                self.splice(start, end - start, &[]);
                self.splice(offset, 0, &insert);
            }
            Some((start, end)) => {
                self.splice(offset, 0, &insert);
                self.splice(start, end - start, &[]);
            }
        }
    }

    fn insert_into_object(&mut self, new: ScoredMember<'_>) {
        if let Some((set, slabs)) = self.object_mut() {
            set.update(slabs, new.member, |_| Some(new.score));
        }
    }

    fn create_packed(&mut self, bytes: &[u8]) {
        let value = NewValue::Packed { value_type: ValueType::SortedSet, bytes, flag: false };
        self.keys.database_mut().set(&self.key, value, NewExpiry::None);
        self.form = ZsetRepresentation::Packed;
    }

    #[inline]
    fn splice(&mut self, at: usize, remove: usize, insert: &[&[u8]]) {
        self.keys.splice(&self.key, Splice { at, remove, insert });
    }

    /// Permanently switches to the `skiplist` encoding, regardless of size.
    pub(crate) fn convert_to_skiplist(&mut self) {
        if self.form == ZsetRepresentation::Object {
            if let Some((set, _)) = self.object_mut() {
                set.skiplist = true;
            }
        } else {
            self.convert_to_object(true);
        }
    }

    /// Converts a packed set to an object, creating an empty one if the key is missing.
    fn convert_to_object(&mut self, skiplist: bool) {
        let bytes = match self.get() {
            Some(ZsetRef::Packed(bytes)) => bytes.to_vec(),
            _ => Vec::new(),
        };
        let mut database = self.keys.database_mut();
        let (slabs, hasher) = database.allocator_and_hasher();
        let mut set = SortedSet::new(hasher, skiplist);
        packed::members(&bytes).for_each(|found| set.insert(slabs, found.scored));
        let expiry = if self.form == ZsetRepresentation::Missing { NewExpiry::None } else { NewExpiry::Keep };
        database.set(&self.key, NewValue::Object(Box::new(Object::SortedSet(set))), expiry);
        self.form = ZsetRepresentation::Object;
    }

    /// Removes a member. Returns false if it is not present. Call [`delete_if_empty`](Self::delete_if_empty)
    /// afterwards.
    pub(crate) fn remove(&mut self, member: &[u8]) -> bool {
        if self.form == ZsetRepresentation::Object {
            return self.object_mut().is_some_and(|(set, slabs)| set.remove(slabs, member).is_some());
        }
        let found = match self.get() {
            Some(ZsetRef::Packed(bytes)) => packed::find(bytes, member).map(|found| (found.start, found.end)),
            _ => None,
        };
        if let Some((start, end)) = found {
            self.splice(start, end - start, &[]);
        }
        found.is_some()
    }

    /// Removes `count` members starting at `rank`; the range must be in bounds. Each member is first passed
    /// to `visit`, in `direction` order. Call [`delete_if_empty`](Self::delete_if_empty) afterwards.
    pub(crate) fn remove_range(
        &mut self,
        rank: usize,
        count: usize,
        direction: Direction,
        mut visit: impl FnMut(ScoredMember<'_>),
    ) {
        if count == 0 {
            return;
        }
        if self.form == ZsetRepresentation::Object {
            if let Some((set, slabs)) = self.object_mut() {
                set.remove_range(slabs, rank, count, direction, visit);
            }
            return;
        }
        let Some(set) = self.get() else { return };
        let ZsetRef::Packed(bytes) = set else { return };
        let first = if direction == Direction::Ascending { rank } else { rank + count - 1 };
        set.iter(first, direction).take(count).for_each(&mut visit);
        let mut removed = packed::members(bytes).skip(rank).take(count);
        let Some(start) = removed.next() else { return };
        let end = removed.last().unwrap_or(start).end;
        let start = start.start;
        self.splice(start, end - start, &[]);
    }

    /// Deletes the key if the set is empty, and returns whether it did.
    pub(crate) fn delete_if_empty(&mut self) -> bool {
        let empty = match self.get() {
            Some(ZsetRef::Packed(bytes)) => bytes.is_empty(),
            Some(ZsetRef::Object(set)) => set.is_empty(),
            None => false,
        };
        if empty {
            self.keys.remove(&self.key);
            self.form = ZsetRepresentation::Missing;
        }
        empty
    }
}
