//! Builds sets from RDB data.

use pycluster_memory::SlabAllocator;

use super::context::{BuildContext, BuiltValue};
use super::duplicates::DuplicateDetector;
use super::error::RdbErrorKind;
use super::string::RdbString;
use crate::collections::{
    Object, PACKED_BYTES_MAX, SET_MEMBERS, SetEncoding, SetLimits, SetObject, intset, packed,
};
use crate::keyspace::{NewValue, ValueType};

const DUPLICATE_MEMBER_ERROR: RdbErrorKind = RdbErrorKind::Malformed("duplicate member in set");

/// A set that is being built.
#[derive(Debug)]
pub(super) struct SetLoader {
    /// The encoding that `OBJECT ENCODING` will report.
    encoding: SetEncoding,
    /// The members in input order, as long as all of them are integers.
    integers: Vec<i64>,
    /// The members in packed form, until the set is converted to an object.
    packed: Vec<u8>,
    count: usize,
    longest: usize,
    duplicates: DuplicateDetector,
    object: Option<SetObject>,
}

impl Default for SetLoader {
    fn default() -> Self {
        Self {
            encoding: SetEncoding::IntSet,
            integers: Vec::new(),
            packed: Vec::new(),
            count: 0,
            longest: 0,
            duplicates: DuplicateDetector::default(),
            object: None,
        }
    }
}

impl SetLoader {
    /// Starts a new, empty set.
    pub(super) fn start(&mut self, encoding: SetEncoding) {
        self.encoding = encoding;
        self.integers.clear();
        self.packed.clear();
        self.packed.push(SET_MEMBERS);
        (self.count, self.longest) = (0, 0);
        self.duplicates.clear();
        self.object = None;
    }

    /// Starts a new set that will have `count` members.
    pub(crate) fn start_with_count(&mut self, count: u64, limits: &SetLimits) {
        let is_large = count > limits.intset_entries as u64;
        self.start(if is_large { SetEncoding::HashTable } else { SetEncoding::IntSet });
    }

    /// Adds a member, and changes the encoding if a limit is exceeded.
    ///
    /// # Errors
    /// Fails on a duplicate member.
    pub(super) fn add(
        &mut self,
        context: &mut BuildContext<'_>,
        text: RdbString<'_>,
    ) -> Result<(), RdbErrorKind> {
        let mut digits = itoa::Buffer::new();
        let bytes = text.bytes(&mut digits);
        self.longest = self.longest.max(bytes.len());
        if self.encoding == SetEncoding::IntSet {
            if let Some(value) = text.integer() {
                self.integers.push(value);
                return Ok(());
            }
            self.count = self.integers.len();
            self.encoding = self.non_integer_encoding(&context.limits.set);
            self.count = 0;
            for value in std::mem::take(&mut self.integers) {
                self.push(context, itoa::Buffer::new().format(value).as_bytes())?;
            }
        } else if self.encoding == SetEncoding::ListPack {
            self.encoding = self.non_integer_encoding(&context.limits.set);
        }
        self.push(context, bytes)
    }

    /// Returns the non-integer encoding for a set of `count + 1` members.
    fn non_integer_encoding(&self, limits: &SetLimits) -> SetEncoding {
        let fits = self.count < limits.listpack_entries && self.longest <= limits.listpack_value_bytes;
        if fits { SetEncoding::ListPack } else { SetEncoding::HashTable }
    }

    /// Adds a member without checking the encoding limits.
    ///
    /// # Errors
    /// Fails on a duplicate member.
    pub(super) fn push(&mut self, context: &mut BuildContext<'_>, member: &[u8]) -> Result<(), RdbErrorKind> {
        self.count += 1;
        if self.object.is_none() {
            let at = self.packed.len();
            if at + packed::element_bytes(member.len()) <= PACKED_BYTES_MAX {
                let bytes = &self.packed;
                let word_at =
                    |position| packed::element_at(bytes, position).map_or(&[][..], |element| element.bytes);
                if !self.duplicates.add(context.hasher, member, at, word_at) {
                    return Err(DUPLICATE_MEMBER_ERROR);
                }
                packed::push(&mut self.packed, member);
                return Ok(());
            }
        }
        let object = self.object.get_or_insert_with(|| packed_to_object(&self.packed, context));
        if object.add(context.slabs, member, &context.limits.set) {
            Ok(())
        } else {
            Err(DUPLICATE_MEMBER_ERROR)
        }
    }

    /// Adds the members of an intset: the integer width and the count (4 bytes each), then the integers in
    /// ascending order.
    ///
    /// # Errors
    /// Fails if the intset is malformed.
    pub(crate) fn add_intset(&mut self, set: &[u8]) -> Result<(), RdbErrorKind> {
        let [a, b, c, d, e, f, g, h, values @ ..] = set else {
            return Err(RdbErrorKind::Malformed("intset is shorter than its header"));
        };
        let width = u32::from_le_bytes([*a, *b, *c, *d]) as usize;
        let count = u32::from_le_bytes([*e, *f, *g, *h]) as usize;
        if !matches!(width, 2 | 4 | 8) {
            return Err(RdbErrorKind::Malformed("invalid intset width"));
        }
        if Some(values.len()) != count.checked_mul(width) {
            return Err(RdbErrorKind::Malformed("intset size does not match its header"));
        }
        self.integers.extend(values.chunks_exact(width).map(|value| {
            let mut wide = [0; 8];
            wide[8 - width..].copy_from_slice(value);
            i64::from_le_bytes(wide) >> (64 - 8 * width)
        }));
        if !self.integers.is_sorted_by(|one, next| one < next) {
            return Err(RdbErrorKind::Malformed("intset is not sorted"));
        }
        Ok(())
    }

    /// Returns the finished set. It has the `hashtable` encoding if it exceeds the listpack limits.
    ///
    /// # Errors
    /// Fails on a duplicate integer.
    pub(super) fn finish(&mut self, context: &mut BuildContext<'_>) -> Result<BuiltValue<'_>, RdbErrorKind> {
        if self.encoding == SetEncoding::IntSet {
            if self.integers.is_empty() {
                return Ok(BuiltValue::Empty);
            }
            self.integers.sort_unstable();
            if !self.integers.is_sorted_by(|one, next| one < next) {
                return Err(DUPLICATE_MEMBER_ERROR);
            }
            if self.integers.len() <= context.limits.set.intset_entries {
                return Ok(self.finish_integers(context));
            }
            self.encoding = SetEncoding::HashTable;
            for value in std::mem::take(&mut self.integers) {
                self.push(context, itoa::Buffer::new().format(value).as_bytes())?;
            }
        }
        if self.count == 0 {
            return Ok(BuiltValue::Empty);
        }
        if self.count > context.limits.set.listpack_entries {
            self.encoding = SetEncoding::HashTable;
        }
        if let Some(mut object) = self.object.take() {
            object.set_encoding(self.encoding);
            return Ok(BuiltValue::Value(NewValue::Object(Box::new(Object::Set(object)))));
        }
        let flag = self.encoding == SetEncoding::HashTable;
        Ok(BuiltValue::Value(NewValue::Packed { value_type: ValueType::Set, bytes: &self.packed, flag }))
    }

    fn finish_integers(&mut self, context: &mut BuildContext<'_>) -> BuiltValue<'_> {
        self.packed.clear();
        intset::extend_sorted(&mut self.packed, &self.integers);
        if self.packed.len() <= PACKED_BYTES_MAX {
            let (value_type, bytes) = (ValueType::Set, self.packed.as_slice());
            return BuiltValue::Value(NewValue::Packed { value_type, bytes, flag: false });
        }
        let mut object = SetObject::new(context.hasher, SetEncoding::IntSet);
        let mut digits = itoa::Buffer::new();
        for value in &self.integers {
            object.insert(context.slabs, digits.format(*value).as_bytes());
        }
        BuiltValue::Value(NewValue::Object(Box::new(Object::Set(object))))
    }

    /// Frees the partially built set.
    pub(super) fn abandon(&mut self, slabs: &mut SlabAllocator) {
        if let Some(mut object) = self.object.take() {
            object.free_step(slabs, usize::MAX);
        }
    }
}

/// Converts a packed set to a hash table.
fn packed_to_object(bytes: &[u8], context: &mut BuildContext<'_>) -> SetObject {
    let mut object = SetObject::new(context.hasher, SetEncoding::HashTable);
    packed::elements(&bytes[1..]).for_each(|element| object.insert(context.slabs, element.bytes));
    object
}
