//! Builds hashes from RDB data.

use pycluster_memory::SlabAllocator;

use super::context::{BuildContext, BuiltValue};
use super::duplicates::DuplicateDetector;
use super::error::RdbErrorKind;
use super::string::RdbString;
use crate::collections::{HashLimits, HashObject, Object, PACKED_BYTES_MAX, packed};
use crate::keyspace::{NewExpiry, NewValue, ValueType};

const DUPLICATE_FIELD_ERROR: RdbErrorKind = RdbErrorKind::Malformed("duplicate field in hash");

/// Limits that never trigger a change of the reported encoding.
const NO_LIMITS: HashLimits = HashLimits { entries: usize::MAX, value_bytes: usize::MAX };

/// A hash that is being built.
#[derive(Debug, Default)]
pub(super) struct HashLoader {
    /// True if `OBJECT ENCODING` will report `hashtable`.
    hashtable: bool,
    /// The fields and values in packed form, until the hash is converted to an object.
    packed: Vec<u8>,
    count: usize,
    duplicates: DuplicateDetector,
    object: Option<HashObject>,
    /// The number of fields skipped because they have expired.
    pub expired: u64,
}

impl HashLoader {
    /// Starts a new, empty hash.
    pub(super) fn start(&mut self, hashtable: bool) {
        self.hashtable = hashtable;
        self.packed.clear();
        (self.count, self.expired) = (0, 0);
        self.duplicates.clear();
        self.object = None;
    }

    /// Adds a field. A long name or value switches the encoding to `hashtable`.
    ///
    /// # Errors
    /// Fails on a duplicate field.
    pub(super) fn add(
        &mut self,
        context: &mut BuildContext<'_>,
        name: RdbString<'_>,
        value: RdbString<'_>,
    ) -> Result<(), RdbErrorKind> {
        let (mut name_digits, mut value_digits) = (itoa::Buffer::new(), itoa::Buffer::new());
        let (name, value) = (name.bytes(&mut name_digits), value.bytes(&mut value_digits));
        let bytes_max = context.limits.hash.value_bytes;
        self.hashtable |= name.len() > bytes_max || value.len() > bytes_max;
        self.push(context, name, value, None)
    }

    /// Adds a field with an optional expiry, as a Unix time in milliseconds. An expired field is skipped.
    ///
    /// # Errors
    /// Fails on a duplicate field.
    pub(crate) fn add_expiring(
        &mut self,
        context: &mut BuildContext<'_>,
        name: RdbString<'_>,
        value: RdbString<'_>,
        expiry_ms: Option<i64>,
    ) -> Result<(), RdbErrorKind> {
        if expiry_ms.is_some_and(|expiry_ms| expiry_ms < context.expired_before_ms) {
            self.expired += 1;
            return Ok(());
        }
        let (mut name_digits, mut value_digits) = (itoa::Buffer::new(), itoa::Buffer::new());
        self.push(context, name.bytes(&mut name_digits), value.bytes(&mut value_digits), expiry_ms)
    }

    /// Adds fields from alternating names and values.
    ///
    /// # Errors
    /// Fails on an error from `elements`, a name without a value, or a duplicate field.
    pub(super) fn add_all<'t>(
        &mut self,
        context: &mut BuildContext<'_>,
        mut elements: impl Iterator<Item = Result<RdbString<'t>, RdbErrorKind>>,
        check_length: bool,
    ) -> Result<(), RdbErrorKind> {
        while let Some(name) = elements.next() {
            let name = name?;
            let value = elements.next().ok_or(RdbErrorKind::Malformed("hash field without a value"))??;
            if check_length {
                self.add(context, name, value)?;
            } else {
                self.add_expiring(context, name, value, None)?;
            }
        }
        Ok(())
    }

    /// Adds fields from triples of name, value and expiry, where 0 means no expiry.
    ///
    /// # Errors
    /// Fails like [`add_all`](Self::add_all), or on a missing or invalid expiry.
    pub(crate) fn add_all_expiring<'t>(
        &mut self,
        context: &mut BuildContext<'_>,
        mut elements: impl Iterator<Item = Result<RdbString<'t>, RdbErrorKind>>,
    ) -> Result<(), RdbErrorKind> {
        const INCOMPLETE_FIELD_ERROR: RdbErrorKind =
            RdbErrorKind::Malformed("hash field without a value or expiry");
        while let Some(name) = elements.next() {
            let name = name?;
            let value = elements.next().ok_or(INCOMPLETE_FIELD_ERROR)??;
            let expiry_ms = elements.next().ok_or(INCOMPLETE_FIELD_ERROR)??.integer();
            let expiry_ms = expiry_ms
                .filter(|expiry_ms| *expiry_ms >= 0)
                .ok_or(RdbErrorKind::Malformed("invalid hash field expiry"))?;
            self.add_expiring(context, name, value, (expiry_ms != 0).then_some(expiry_ms))?;
        }
        Ok(())
    }

    fn push(
        &mut self,
        context: &mut BuildContext<'_>,
        name: &[u8],
        value: &[u8],
        expiry_ms: Option<i64>,
    ) -> Result<(), RdbErrorKind> {
        self.count += 1;
        if self.object.is_none() {
            let at = self.packed.len();
            let bytes = packed::element_bytes(name.len()) + packed::element_bytes(value.len());
            if expiry_ms.is_none() && at + bytes <= PACKED_BYTES_MAX {
                let bytes = &self.packed;
                let word_at =
                    |position| packed::element_at(bytes, position).map_or(&[][..], |element| element.bytes);
                if !self.duplicates.add(context.hasher, name, at, word_at) {
                    return Err(DUPLICATE_FIELD_ERROR);
                }
                packed::push(&mut self.packed, name);
                packed::push(&mut self.packed, value);
                return Ok(());
            }
        }
        let expiry = expiry_ms.map_or(NewExpiry::None, NewExpiry::At);
        let object = self.object.get_or_insert_with(|| packed_to_object(&self.packed, context));
        // With the time set to `i64::MIN`, no field counts as expired.
        let is_new = object.put(context.slabs, name, value, expiry, &NO_LIMITS, i64::MIN);
        if is_new { Ok(()) } else { Err(DUPLICATE_FIELD_ERROR) }
    }

    /// Returns the finished hash. It has the `hashtable` encoding if it exceeds the listpack limits.
    pub(super) fn finish(&mut self, limits: &HashLimits) -> BuiltValue<'_> {
        if self.count == 0 {
            return if self.expired > 0 { BuiltValue::Expired } else { BuiltValue::Empty };
        }
        self.hashtable |= self.count > limits.entries;
        match self.object.take() {
            Some(mut object) => {
                if self.hashtable {
                    object.set_hashtable_encoding();
                }
                BuiltValue::Value(NewValue::Object(Box::new(Object::Hash(object))))
            }
            None => BuiltValue::Value(NewValue::Packed {
                value_type: ValueType::Hash,
                bytes: &self.packed,
                flag: self.hashtable,
            }),
        }
    }

    /// Frees the partially built hash.
    pub(super) fn abandon(&mut self, slabs: &mut SlabAllocator) {
        if let Some(mut object) = self.object.take() {
            object.free_step(slabs, usize::MAX);
        }
    }
}

/// Converts a packed hash to an object.
fn packed_to_object(bytes: &[u8], context: &mut BuildContext<'_>) -> HashObject {
    let mut object = HashObject::new(context.hasher, true);
    let mut words = packed::elements(bytes);
    while let (Some(name), Some(value)) = (words.next(), words.next()) {
        object.insert(context.slabs, name.bytes, value.bytes);
    }
    object
}
