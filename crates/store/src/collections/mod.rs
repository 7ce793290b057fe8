//! The data structures for hashes, lists, sets, sorted sets and streams.
//!
//! A small collection is *packed*: it is stored as bytes inline in its keyspace entry and edited with
//! splices. A large collection is an [`Object`] whose parts are blocks from the keyspace's slab allocator,
//! mostly records indexed by a [`RecordTable`]. The choice of representation is independent of Redis's
//! encoding thresholds, which only determine what OBJECT ENCODING reports.

pub mod extension;
mod hash;
pub mod length;
pub mod list;
pub(crate) mod listpack;
mod object;
pub mod packed;
mod record_table;
mod relocate;
mod set;
pub mod sorted_set;
pub mod stream;

pub use hash::{Field, FieldRecord, Fields, HashLimits, HashObject, HashView, PackedHash};
pub use object::{Object, ObjectMut};
pub use record_table::{Record, RecordTable, Records};
pub use set::{
    BuiltSet, Member, MemberRecord, Members, PackedSet, SetBuilder, SetEncoding, SetLimits, SetView,
    encoding_of, intset,
};
pub(crate) use set::{STRINGS_TAG as SET_MEMBERS, SetObject};

use crate::keyspace::ValueType;

/// The maximum size of a packed collection. Above this size, linear searches and byte moves cost more than an
/// indexed structure.
pub const PACKED_BYTES_MAX: usize = 4 << 10;

/// The name that OBJECT ENCODING reports for an extension value, as Redis does for a module value.
const EXTENSION_ENCODING: &str = "raw";

/// Returns the name that OBJECT ENCODING reports for a packed collection.
pub(crate) fn packed_encoding_name(value_type: ValueType, bytes: &[u8], flag: bool) -> &'static str {
    match value_type {
        ValueType::Set => set::packed_encoding(bytes, flag).name(),
        ValueType::Hash if flag => "hashtable",
        ValueType::Stream => "stream",
        ValueType::Extension => EXTENSION_ENCODING,
        _ => "listpack",
    }
}
