//! A hash of a value for comparing a replica with its primary.
//!
//! Unlike [`Digest`](super::Digest), it covers the expiry times of hash fields, and its cost is bounded: it
//! covers the length and only a part of a large value. That part never depends on the in-memory encoding.

use pycluster_store::collections::extension::{ExtensionValue, FieldSink, ModuleField};
use pycluster_store::collections::list::End;
use pycluster_store::collections::list::packed::PackedList;
use pycluster_store::collections::sorted_set::{Direction, ScoredMember, packed};
use pycluster_store::collections::stream::{Stream, StreamId};
use pycluster_store::collections::{HashView, Object, SetView, list};
use pycluster_store::keyspace::{Collection, EntryRef, Value, ValueType};
use twox_hash::XxHash3_64;

/// The number of hashed elements of a collection. Larger sets and hashes contribute only their size, because
/// their order differs between processes.
const ELEMENTS_MAX: usize = 1_024;
/// The number of hashed bytes of a string. The elements of a collection share it equally.
const BYTES_MAX: usize = 256 << 10;
/// The cost of visiting an element, in terms of hashed bytes.
const ELEMENT_COST_BYTES: usize = 64;

/// The hash of a value, and the work that it took.
pub(crate) struct Fingerprint {
    pub hash: u64,
    pub cost_bytes: usize,
    element_bytes_max: usize,
}

impl Fingerprint {
    /// Hashes the type and the value of an entry, without recording an access.
    pub(crate) fn of(entry: EntryRef<'_>) -> Self {
        let mut this = Self { hash: 0, cost_bytes: 0, element_bytes_max: BYTES_MAX };
        this.add_bytes(entry.type_name().as_bytes());
        match entry.value_type() {
            ValueType::String => match entry.value() {
                Value::Int(value) => this.add_string(itoa::Buffer::new().format(value).as_bytes()),
                Value::Bytes { bytes, .. } => this.add_string(bytes),
                Value::Large(bytes) => this.add_string(bytes),
                Value::Compressed(frame) => frame.with_value(|bytes| this.add_string(bytes)),
            },
            value_type => this.add_collection(value_type, entry.collection()),
        }
        this
    }

    fn add_string(&mut self, bytes: &[u8]) {
        if bytes.starts_with(b"HYLL") && bytes.len() >= 16 {
            // Skip a HyperLogLog's cached cardinality, which PFCOUNT also updates on a replica.
            self.add_bytes(&bytes[..8]);
            self.add_bytes(&bytes[16..]);
        } else {
            self.add_bytes(bytes);
        }
    }

    fn add_collection(&mut self, value_type: ValueType, collection: Collection<'_>) {
        match (value_type, collection) {
            (ValueType::Set, _) => self.add_set(&SetView::new(collection)),
            // Expired fields count until the primary deletes them.
            (ValueType::Hash, _) => self.add_hash(&HashView::new(collection, i64::MIN)),
            (ValueType::List, Collection::Packed { bytes, .. }) => {
                let list = PackedList::new(bytes);
                self.add_list(list.len(), list.iter(0, End::Right));
            }
            (ValueType::SortedSet, Collection::Packed { bytes, .. }) => {
                self.add_sorted_set(packed::count(bytes), packed::members(bytes).map(|member| member.scored));
            }
            (_, Collection::Object(Object::List(list))) => {
                self.add_list(list.len(), list.iter(0, End::Right))
            }
            (_, Collection::Object(Object::SortedSet(set))) => {
                self.add_sorted_set(set.len(), set.iter(0, Direction::Ascending))
            }
            (_, Collection::Object(Object::Stream(stream))) => self.add_stream(stream),
            _ => collection.with_extension(|value| self.add_extension(value)),
        }
    }

    fn add_list(&mut self, len: usize, elements: list::Iter<'_>) {
        self.begin_collection(len);
        elements.take(ELEMENTS_MAX).for_each(|element| element.with_bytes(|bytes| self.add_bytes(bytes)));
    }

    fn add_sorted_set<'a>(&mut self, len: usize, members: impl Iterator<Item = ScoredMember<'a>>) {
        self.begin_collection(len);
        for each in members.take(ELEMENTS_MAX) {
            self.add_bytes(each.member);
            // Adding 0.0 drops the sign of a negative zero, which only some encodings keep.
            self.add_number((each.score + 0.0).to_bits());
        }
    }

    fn add_set(&mut self, set: &SetView<'_>) {
        self.add_unordered(set.len(), set.members(), |this, member| {
            this.add_bytes(member.text(&mut itoa::Buffer::new()));
        });
    }

    fn add_hash(&mut self, hash: &HashView<'_>) {
        self.add_unordered(hash.len(), hash.fields(), |this, field| {
            this.add_bytes(field.name);
            this.add_bytes(field.value);
            this.add_number(field.expiry_ms.unwrap_or(-1) as u64);
        });
    }

    fn add_unordered<T>(
        &mut self,
        len: usize,
        elements: impl Iterator<Item = T>,
        add: impl Fn(&mut Self, T),
    ) {
        self.begin_collection(len);
        if len <= ELEMENTS_MAX {
            for element in elements {
                let sum = std::mem::take(&mut self.hash);
                add(self, element);
                self.hash = self.hash.wrapping_add(sum);
            }
        }
    }

    fn add_stream(&mut self, stream: &Stream) {
        self.add_number(stream.log.len());
        let entries = stream.log.range(StreamId::MIN, StreamId::MAX);
        let fields = entries.flat_map(|entry| entry.fields.map(move |field| (entry.id, field)));
        for (id, (name, value)) in fields.take(ELEMENTS_MAX) {
            self.add_number(id.ms);
            self.add_number(id.seq);
            for element in [name, value] {
                element.with_bytes(|bytes| self.add_bytes(bytes));
            }
            if self.cost_bytes > BYTES_MAX {
                break;
            }
        }
    }

    fn add_extension(&mut self, value: &dyn ExtensionValue) {
        let mut cursor = Some(0);
        while let Some(at) = cursor.filter(|_| self.cost_bytes <= BYTES_MAX) {
            cursor = value.save_step(at, self);
        }
    }

    fn begin_collection(&mut self, len: usize) {
        self.add_number(len as u64);
        self.element_bytes_max = BYTES_MAX / len.clamp(1, ELEMENTS_MAX);
    }

    /// Hashes a string, or the length and both ends of a long string.
    fn add_bytes(&mut self, bytes: &[u8]) {
        self.cost_bytes += ELEMENT_COST_BYTES;
        if bytes.len() <= self.element_bytes_max {
            return self.mix(bytes);
        }
        let half = self.element_bytes_max / 2;
        self.add_number(bytes.len() as u64);
        self.mix(&bytes[..half]);
        self.mix(&bytes[bytes.len() - half..]);
    }

    fn add_number(&mut self, number: u64) {
        self.mix(&number.to_le_bytes());
    }

    fn mix(&mut self, bytes: &[u8]) {
        self.cost_bytes += bytes.len();
        self.hash = XxHash3_64::oneshot_with_seed(self.hash, bytes);
    }
}

impl FieldSink for Fingerprint {
    fn write(&mut self, field: ModuleField<'_>) {
        match field {
            ModuleField::Integer(value) => self.add_number(value),
            ModuleField::Float(value) => self.add_number(value.to_bits().into()),
            ModuleField::Double(value) => self.add_number(value.to_bits()),
            ModuleField::String(bytes) => self.add_bytes(bytes),
        }
    }

    fn begin_string(&mut self, length: usize) {
        self.add_number(length as u64);
    }

    fn write_string_part(&mut self, part: &[u8]) {
        self.add_bytes(part);
    }
}
