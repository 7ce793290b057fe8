//! RDB serialization of values, of keys with their attributes, and of the other records of a file.
//!
//! A small value is written at once. A large one is written in steps and must not change between them, so a
//! [`ValueWriter`] only needs to keep a position.

mod extension;
mod file;
mod hash;
mod list;
mod set;
mod sorted_set;
mod stream;
mod table_walk;

pub(crate) use file::write_db_header;
pub use file::{
    FileInfo, POSITION_FIELD, ReplicationInfo, is_replication_id, write_aux, write_eof, write_header,
    write_key, write_library, write_memcached_metadata, write_select_db,
};

use super::encoder::{Encoder, Format};
use super::opcode::{TYPE_MODULE, TYPE_STRING};
use crate::keyspace::{Collection, EntryRef, Value, ValueType};

/// An object that `OBJECT ENCODING` reports as a listpack or intset is written in that encoding if it uses at
/// most this much memory. Unusual settings allow larger objects, which are written member by member so that
/// the work can be split into steps. A reader with the same settings loads both forms identically.
const PACKED_MEMORY_BYTES_MAX: usize = 256 << 10;

/// A borrowed value, whether or not it is still stored in an entry.
#[derive(Clone, Copy, Debug)]
pub enum Content<'a> {
    String(Value<'a>),
    Collection(ValueType, Collection<'a>),
}

impl<'a> Content<'a> {
    /// Returns the value of an entry.
    pub fn from_entry(entry: EntryRef<'a>) -> Self {
        match entry.value_type() {
            ValueType::String => Self::String(entry.value()),
            value_type => Self::Collection(value_type, entry.collection()),
        }
    }
}

/// An incremental writer for one value.
///
/// The caller writes [`type_code`](Self::type_code) and the key, if any, and then calls [`step`](Self::step)
/// until it returns true. [`write_key`] writes the type code and the key.
#[derive(Debug)]
pub struct ValueWriter {
    type_code: u8,
    type_writer: TypeWriter,
}

#[derive(Debug)]
enum TypeWriter {
    String,
    List(list::ListWriter),
    Set(set::SetWriter),
    Hash(hash::HashWriter),
    SortedSet(sorted_set::SortedSetWriter),
    Stream(Box<stream::StreamWriter>),
    Extension(extension::ExtensionWriter),
    Finished,
}

impl ValueWriter {
    /// Chooses the encoding of a value for `format`. Nothing is written yet.
    pub fn new(content: Content<'_>, format: Format) -> Self {
        let Content::Collection(value_type, collection) = content else {
            return Self { type_code: TYPE_STRING, type_writer: TypeWriter::String };
        };
        let (type_code, type_writer) = match value_type {
            ValueType::String => (TYPE_STRING, TypeWriter::String),
            ValueType::List => (list::LIST_TYPE_CODE, TypeWriter::List(list::ListWriter::new())),
            ValueType::Set => {
                let writer = set::SetWriter::new(collection, format);
                (writer.type_code(), TypeWriter::Set(writer))
            }
            ValueType::Hash => {
                let writer = hash::HashWriter::new(collection, format);
                (writer.type_code(), TypeWriter::Hash(writer))
            }
            ValueType::SortedSet => {
                let writer = sorted_set::SortedSetWriter::new(collection);
                (writer.type_code(), TypeWriter::SortedSet(writer))
            }
            ValueType::Stream => {
                let writer = stream::StreamWriter::new(format);
                (writer.type_code(), TypeWriter::Stream(Box::new(writer)))
            }
            ValueType::Extension => (TYPE_MODULE, TypeWriter::Extension(Default::default())),
        };
        Self { type_code, type_writer }
    }

    /// Returns the RDB type code, which precedes the key and the value.
    pub fn type_code(&self) -> u8 {
        self.type_code
    }

    /// Writes roughly `budget_bytes` more of the value, which must be unchanged since the previous step.
    /// Returns true when the value is complete.
    pub fn step(&mut self, content: Content<'_>, out: &mut Encoder, budget_bytes: usize) -> bool {
        let until = out.bytes_pending().saturating_add(budget_bytes.max(1));
        let finished = match (&mut self.type_writer, content) {
            (TypeWriter::String, Content::String(value)) => {
                write_string(value, out);
                true
            }
            (TypeWriter::List(writer), Content::Collection(_, list)) => writer.step(list, out, until),
            (TypeWriter::Set(writer), Content::Collection(_, set)) => writer.step(set, out, until),
            (TypeWriter::Hash(writer), Content::Collection(_, hash)) => writer.step(hash, out, until),
            (TypeWriter::SortedSet(writer), Content::Collection(_, set)) => writer.step(set, out, until),
            (TypeWriter::Stream(writer), Content::Collection(_, stream)) => writer.step(stream, out, until),
            (TypeWriter::Extension(writer), Content::Collection(_, value)) => writer.step(value, out, until),
            (TypeWriter::Finished, _) => true,
            _ => panic!("the value changed type while it was being written"),
        };
        if finished {
            self.type_writer = TypeWriter::Finished;
        }
        finished
    }
}

fn write_string(value: Value<'_>, out: &mut Encoder) {
    match value {
        Value::Int(value) => out.write_integer(value),
        Value::Bytes { bytes, .. } => out.write_string(bytes),
        Value::Large(string) => out.write_shared_string(string),
        Value::Compressed(_) => write_compressed_string(value, out),
    }
}

/// Writes the same bytes as for the uncompressed value, because a dictionary never leaves the process.
#[inline(never)]
fn write_compressed_string(value: Value<'_>, out: &mut Encoder) {
    value.with_uncompressed(|value| write_string(value, out));
}
