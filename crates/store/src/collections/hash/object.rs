//! The representation of a hash that is large or has fields with an expiry.

use std::cell::Cell;

use pycluster_memory::SlabAllocator;

use super::{Field, FieldRecord, HashLimits};
use crate::collections::{RecordTable, Records};
use crate::keyspace::{KeyHasher, NewExpiry};

/// A hash whose fields are slab-allocated records in a hash table.
///
/// An expired field stays in the table until it is overwritten or [`expire_step`](Self::expire_step) removes
/// it. Methods that take the current time ignore expired fields.
pub struct HashObject {
    fields: RecordTable<FieldRecord>,
    /// Whether OBJECT ENCODING reports `listpack`.
    listpack: bool,
    /// No field expires before this Unix time in milliseconds.
    earliest_ms: i64,
    /// The cursor of the active expiry scan, and the earliest expiry time that the scan has seen so far.
    expiry_cursor: u64,
    scan_earliest_ms: i64,
    /// The time for which the hash is scheduled in the keyspace's active expiry queue.
    queued_ms: Cell<i64>,
}

/// The result of one [`HashObject::expire_step`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FieldExpiryStep {
    /// Number of fields with an expiry that were examined.
    pub(crate) examined: usize,
    /// Names of the removed fields.
    pub expired: Vec<Box<[u8]>>,
    /// Whether the scan is complete, so that nothing is left to remove for now.
    pub finished: bool,
}

impl HashObject {
    /// Creates an empty hash.
    pub fn new(hasher: &KeyHasher, listpack: bool) -> Self {
        let fields = RecordTable::new(hasher);
        let never_ms = i64::MAX;
        Self {
            fields,
            listpack,
            earliest_ms: never_ms,
            expiry_cursor: 0,
            scan_earliest_ms: never_ms,
            queued_ms: Cell::new(never_ms),
        }
    }

    /// Returns the number of fields, including expired ones.
    #[inline]
    pub fn len(&self) -> usize {
        self.fields.len()
    }

    /// Returns true if the hash has no fields, not even expired ones.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.fields.is_empty()
    }

    /// Returns the number of fields that have an expiry.
    #[inline]
    pub fn volatile_len(&self) -> usize {
        self.fields.volatile_len()
    }

    /// Returns true if OBJECT ENCODING reports `listpack`.
    pub fn has_listpack_encoding(&self) -> bool {
        self.listpack
    }

    /// Makes OBJECT ENCODING report `hashtable` from now on.
    pub fn set_hashtable_encoding(&mut self) {
        self.listpack = false;
    }

    /// Returns the memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() - size_of_val(&self.fields) + self.fields.memory_bytes()
    }

    /// See [`Object::relocate`](crate::collections::Object::relocate).
    pub(crate) fn relocate(&mut self, slabs: &mut SlabAllocator, cursor: u64) -> Option<u64> {
        self.fields.relocate(slabs, cursor, |_| ())
    }

    /// Returns a lower bound on the expiry times of all fields, as a Unix time in milliseconds.
    pub fn earliest_expiry_ms(&self) -> i64 {
        self.earliest_ms
    }

    /// Returns the time for which the hash is scheduled for active expiry, and the time for which it should
    /// be scheduled. `i64::MAX` means never.
    pub(crate) fn scheduled_and_due_expiry_ms(&self) -> (i64, i64) {
        (self.queued_ms.get(), if self.volatile_len() > 0 { self.earliest_ms } else { i64::MAX })
    }

    /// Returns true if a field has an expiry or the hash is still in the active expiry queue.
    #[inline]
    pub fn needs_expiry_tracking(&self) -> bool {
        self.scheduled_and_due_expiry_ms() != (i64::MAX, i64::MAX)
    }

    /// Records that the hash is scheduled for active expiry at `at_ms`, or at its earliest field expiry if
    /// `at_ms` is `None`. Returns the previous and the new scheduled time.
    pub(crate) fn schedule_expiry(&self, at_ms: Option<i64>) -> (i64, i64) {
        let (before_ms, due_ms) = self.scheduled_and_due_expiry_ms();
        self.queued_ms.set(at_ms.unwrap_or(due_ms));
        (before_ms, self.queued_ms.get())
    }

    /// Returns true if any field may have expired at `now_ms`.
    #[inline]
    pub fn may_have_expired_fields(&self, now_ms: i64) -> bool {
        self.earliest_ms <= now_ms
    }

    /// Returns the field called `name`, unless it has expired.
    #[inline]
    pub fn field(&self, name: &[u8], now_ms: i64) -> Option<Field<'_>> {
        self.fields.find(name).filter(|field| !field.is_expired(now_ms))
    }

    /// Iterates over all fields, including expired ones.
    #[inline]
    pub fn records(&self) -> Records<'_, FieldRecord> {
        self.fields.iter()
    }

    /// Returns the field at `rank` in table order, even if it has expired.
    pub fn nth(&self, rank: usize) -> Option<Field<'_>> {
        self.fields.nth(rank)
    }

    /// Runs one scan step, including expired fields. See [`RecordTable::scan`].
    pub fn scan<'a>(&'a self, cursor: u64, count: usize, visit: impl FnMut(Field<'a>)) -> u64 {
        self.fields.scan(cursor, count, visit)
    }

    /// Visits the next batch of fields, including expired ones. See `RecordTable::scan_batch`.
    pub fn visit_batch<'a>(&'a self, cursor: u64, visit: impl FnMut(Field<'a>)) -> u64 {
        self.fields.scan_batch(cursor, visit)
    }

    /// Adds a field without an expiry. The hash must not contain a field with this name.
    pub fn insert(&mut self, slabs: &mut SlabAllocator, name: &[u8], value: &[u8]) {
        self.fields.insert(slabs, Field { name, value, expiry_ms: None });
    }

    /// Sets a field. Returns true if the field is new or replaces an expired field that had not been removed
    /// yet.
    #[inline]
    pub fn put(
        &mut self,
        slabs: &mut SlabAllocator,
        name: &[u8],
        value: &[u8],
        expiry: NewExpiry,
        limits: &HashLimits,
        now_ms: i64,
    ) -> bool {
        if self.listpack && limits.is_too_long(name, value) {
            self.listpack = false;
        }
        let mut was_expired = false;
        let mut expiry_ms = match expiry {
            NewExpiry::At(expiry_ms) => Some(expiry_ms),
            NewExpiry::None | NewExpiry::Keep => None,
        };
        if self.volatile_len() > 0
            && let Some(old) = self.fields.find(name)
        {
            was_expired = old.is_expired(now_ms);
            if expiry == NewExpiry::Keep && !was_expired {
                expiry_ms = old.expiry_ms;
            }
        }
        if let Some(expiry_ms) = expiry_ms {
            self.track_expiry(expiry_ms);
        }
        let new = self.fields.put(slabs, Field { name, value, expiry_ms });
        if self.listpack && self.len() > limits.entries {
            self.listpack = false;
        }
        new || was_expired
    }

    /// Removes a field. Returns false if the field does not exist or has expired.
    pub fn remove(&mut self, slabs: &mut SlabAllocator, name: &[u8], now_ms: i64) -> bool {
        let visible = self.volatile_len() == 0 || self.field(name, now_ms).is_some();
        visible && self.fields.remove(slabs, name)
    }

    /// Sets a field's expiry to a Unix time in milliseconds, or clears it. Returns false if the field does
    /// not exist or has expired.
    pub fn set_expiry(
        &mut self,
        slabs: &mut SlabAllocator,
        name: &[u8],
        expiry_ms: Option<i64>,
        now_ms: i64,
    ) -> bool {
        if self.field(name, now_ms).is_none() {
            return false;
        }
        if let Some(expiry_ms) = expiry_ms {
            self.track_expiry(expiry_ms);
        }
        self.fields.modify(slabs, name, |field| field.expiry_ms = expiry_ms)
    }

    fn track_expiry(&mut self, expiry_ms: i64) {
        self.listpack = false;
        self.earliest_ms = self.earliest_ms.min(expiry_ms);
        self.scan_earliest_ms = self.scan_earliest_ms.min(expiry_ms);
    }

    /// Examines about `budget` fields that have an expiry, resuming from the previous step. Removes the
    /// fields that have expired. Does nothing if no field can have expired yet.
    pub fn expire_step(&mut self, slabs: &mut SlabAllocator, now_ms: i64, budget: usize) -> FieldExpiryStep {
        let mut step = FieldExpiryStep::default();
        if !self.may_have_expired_fields(now_ms) {
            return FieldExpiryStep { finished: true, ..step };
        }
        let mut earliest_ms = self.scan_earliest_ms;
        self.expiry_cursor = self.fields.scan_volatile(self.expiry_cursor, budget, |field| {
            step.examined += 1;
            match field.expiry_ms {
                Some(expiry_ms) if expiry_ms > now_ms => earliest_ms = earliest_ms.min(expiry_ms),
                _ => step.expired.push(field.name.into()),
            }
        });
        for name in &step.expired {
            self.fields.remove(slabs, name);
        }
        self.scan_earliest_ms = earliest_ms;
        if self.expiry_cursor == 0 {
            self.earliest_ms = std::mem::replace(&mut self.scan_earliest_ms, i64::MAX);
            step.finished = true;
        }
        step
    }

    /// Returns a deep copy.
    pub fn duplicate(&self, slabs: &mut SlabAllocator) -> Self {
        let fields = self.fields.duplicate(slabs);
        Self { fields, expiry_cursor: 0, scan_earliest_ms: i64::MAX, queued_ms: Cell::new(i64::MAX), ..*self }
    }

    /// Frees up to `budget` fields. Returns true when all fields are freed.
    pub fn free_step(&mut self, slabs: &mut SlabAllocator, budget: usize) -> bool {
        self.fields.free_step(slabs, budget)
    }
}

impl std::fmt::Debug for HashObject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "HashObject({} fields)", self.len())
    }
}
