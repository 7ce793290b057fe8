//! DEBUG DIGEST: a hash of the data that does not depend on its in-memory encoding, for comparing two
//! servers.
//!
//! The algorithm is Valkey's, so a node can be compared with a real server. Ordered parts are mixed in one by
//! one: the part's SHA-1 is XORed into the digest, which is then replaced by its own SHA-1. Unordered parts
//! are only XORed in.

use pycluster_resp::push_shortest;
use pycluster_store::collections::extension::{FieldSink, ModuleField};
use pycluster_store::collections::list::packed::PackedList;
use pycluster_store::collections::list::{End, Iter};
use pycluster_store::collections::sorted_set::{ScoredMember, packed};
use pycluster_store::collections::stream::{Stream, StreamId};
use pycluster_store::collections::{HashView, Object, SetView};
use pycluster_store::keyspace::{Collection, EntryRef, Keyspace, Value, ValueType};
use sha1::{Digest as _, Sha1};

/// The size of a SHA-1 hash.
const DIGEST_BYTES: usize = 20;
/// The marker hashed in for a key with a TTL. The expiry time itself is not hashed.
const EXPIRY_MARKER: &[u8] = b"!!expire!!";
/// Number of keys visited per scan step.
const KEYS_PER_SCAN_STEP: usize = 1_024;

/// A SHA-1-based digest of keys or values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest([u8; DIGEST_BYTES]);

impl Digest {
    /// Computes the digest of all keys in all databases. Takes time proportional to the data size.
    pub fn of_keyspace(keyspace: &Keyspace) -> Self {
        let mut digest = Self::default();
        for index in keyspace.database_numbers() {
            let database = keyspace.database(index);
            if database.is_empty() {
                continue;
            }
            digest.mix(&(index as u32).to_be_bytes());
            let mut cursor = 0;
            loop {
                cursor = database.scan(cursor, KEYS_PER_SCAN_STEP, |entry| {
                    let mut key = Self::default();
                    key.mix(entry.key());
                    key.add_value(entry);
                    digest.xor(&key.0);
                });
                if cursor == 0 {
                    break;
                }
            }
        }
        digest
    }

    /// Computes the digest of a key's value and of whether it has a TTL.
    pub fn of_value(entry: EntryRef<'_>) -> Self {
        let mut digest = Self::default();
        digest.add_value(entry);
        digest
    }

    /// Formats the digest as 40 hex digits.
    pub fn to_hex(&self) -> String {
        self.0.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// XORs in the hash of `bytes`, so the order of calls does not matter.
    fn xor(&mut self, bytes: &[u8]) {
        let hash = Sha1::digest(bytes);
        self.0.iter_mut().zip(hash).for_each(|(byte, other)| *byte ^= other);
    }

    /// Mixes in `bytes` so that the order of calls matters.
    fn mix(&mut self, bytes: &[u8]) {
        self.xor(bytes);
        self.0 = Sha1::digest(self.0).into();
    }

    fn add_value(&mut self, entry: EntryRef<'_>) {
        self.mix(&type_number(entry.value_type()).to_be_bytes());
        match entry.value_type() {
            ValueType::String => self.add_string(entry.value()),
            ValueType::List => self.add_list(entry.collection()),
            ValueType::Set => {
                let mut digits = itoa::Buffer::new();
                let view = SetView::new(entry.collection());
                view.members().for_each(|member| self.xor(member.text(&mut digits)));
            }
            ValueType::SortedSet => self.add_sorted_set(entry.collection()),
            ValueType::Hash => self.add_hash(entry.collection()),
            ValueType::Stream => {
                if let Collection::Object(Object::Stream(stream)) = entry.collection() {
                    self.add_stream(stream);
                }
            }
            ValueType::Extension => entry.collection().with_extension(|value| {
                let mut fields = FieldHasher(Sha1::new_with_prefix(value.value_type().name));
                value.digest(&mut fields);
                self.mix(&fields.0.finalize());
            }),
        }
        if entry.expiry_ms().is_some() {
            self.xor(EXPIRY_MARKER);
        }
    }

    fn add_string(&mut self, value: Value<'_>) {
        match value {
            Value::Int(value) => self.mix(itoa::Buffer::new().format(value).as_bytes()),
            Value::Bytes { bytes, .. } => self.mix(bytes),
            Value::Large(string) => self.mix(string),
            Value::Compressed(frame) => frame.with_value(|bytes| self.mix(bytes)),
        }
    }

    fn add_list(&mut self, list: Collection<'_>) {
        let mut mix_all = |elements: Iter<'_>| {
            elements.for_each(|element| element.with_bytes(|bytes| self.mix(bytes)));
        };
        match list {
            Collection::Packed { bytes, .. } => mix_all(PackedList::new(bytes).iter(0, End::Right)),
            Collection::Object(Object::List(list)) => mix_all(list.iter(0, End::Right)),
            Collection::Object(_) => {}
        }
    }

    fn add_sorted_set(&mut self, set: Collection<'_>) {
        let mut add = |member: ScoredMember<'_>, listpack: bool| {
            // Valkey's listpack encoding loses the sign of a negative zero. Adding 0.0 does the same.
            let score = if listpack { member.score + 0.0 } else { member.score };
            let mut part = Self::default();
            part.mix(member.member);
            let mut text = Vec::new();
            push_shortest(&mut text, score);
            part.mix(&text);
            self.xor(&part.0);
        };
        match set {
            Collection::Packed { bytes, .. } => {
                packed::members(bytes).for_each(|member| add(member.scored, true));
            }
            Collection::Object(Object::SortedSet(set)) => {
                set.members().for_each(|member| add(member, !set.skiplist));
            }
            Collection::Object(_) => {}
        }
    }

    fn add_hash(&mut self, hash: Collection<'_>) {
        // Expired fields are included until they are deleted, like expired keys.
        for field in HashView::new(hash, i64::MIN).fields() {
            let mut part = Self::default();
            part.mix(field.name);
            part.mix(field.value);
            self.xor(&part.0);
        }
    }

    fn add_stream(&mut self, stream: &Stream) {
        for entry in stream.log.range(StreamId::MIN, StreamId::MAX) {
            let StreamId { ms, seq } = entry.id;
            self.mix(format!("{ms}.{seq}").as_bytes());
            for (name, value) in entry.fields {
                self.mix(&name.to_vec());
                self.mix(&value.to_vec());
            }
        }
    }
}

/// Hashes the fields of an extension value. The result is comparable only between pycluster nodes, because
/// each Redis module defines its own digest.
struct FieldHasher(Sha1);

impl FieldSink for FieldHasher {
    fn write(&mut self, field: ModuleField<'_>) {
        match field {
            ModuleField::Integer(value) => self.0.update(value.to_le_bytes()),
            ModuleField::Float(value) => self.0.update(value.to_le_bytes()),
            ModuleField::Double(value) => self.0.update(value.to_le_bytes()),
            ModuleField::String(bytes) => {
                self.begin_string(bytes.len());
                self.write_string_part(bytes);
            }
        }
    }

    fn begin_string(&mut self, length: usize) {
        self.write(ModuleField::Integer(length as u64));
    }

    fn write_string_part(&mut self, part: &[u8]) {
        self.0.update(part);
    }
}

/// Returns Valkey's numeric code for a type.
fn type_number(value_type: ValueType) -> u32 {
    match value_type {
        ValueType::String => 0,
        ValueType::List => 1,
        ValueType::Set => 2,
        ValueType::SortedSet => 3,
        ValueType::Hash => 4,
        ValueType::Extension => 5,
        ValueType::Stream => 6,
    }
}
