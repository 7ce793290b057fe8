//! The keyspace: each database consists of 16,384 small hash tables of packed entries.
//!
//! [`Keyspace`] holds the [`Database`]s and their memory. A database has one table per slot. A table consists
//! of segments of [`Cell`](cell::Cell)s, which point to entries, and each entry is a single allocation.
//! Commands access a database through [`Keys`], which hides expired keys.

mod access_log;
mod cell;
mod codec;
mod compression;
mod compression_state;
mod coordination_meter;
mod database;
mod database_mut;
mod databases;
mod deadlines;
mod defragment;
mod defragment_state;
mod edit;
mod effects;
mod encoding;
mod entry;
mod entry_builder;
mod entry_mut;
mod entry_table;
mod expire;
mod expire_fields;
mod expire_local;
mod expiry_lag;
mod extension;
mod hasher;
mod header;
mod indexing;
mod item;
mod journal_state;
mod keys;
mod memcached_state;
mod outdated_journals;
mod prefetch;
mod protection;
mod protection_state;
mod restore_buffers;
mod scheduled_flushes;
mod segment;
mod snapshot;
mod snapshot_walk;
mod space;
mod state_fields;
mod store;
pub mod table;
mod value;

pub(crate) use access_log::{AccessEvent, AccessKind, KEYS_PER_SAMPLE};
pub use cell::Cell;
pub(crate) use cell::ORDER_BITS;
pub use codec::CompressionTotals;
pub use compression::{CompressionStatus, bulk_compression_us};
pub use compression_state::CompressionEstimate;
pub use database::{Database, KeyPosition};
pub use databases::describe_database_limit;
pub use defragment_state::Fragmentation;
pub use edit::{CollectionEdit, PackedCollection, Representation};
pub use effects::Effect;
pub use entry::EntryRef;
pub use extension::ExtensionRef;
pub use hasher::KeyHasher;
pub(crate) use item::ITEM_AUX_FIELD;
pub use item::{CasGenerator, Item, ItemState};
pub use journal_state::OutdatedJournal;
pub use keys::Keys;
pub use memcached_state::encode_flush_record;
pub use prefetch::{CACHE_LINE_BYTES, prefetch};
pub use restore_buffers::{RESTORE_BUFFERS_MAX, is_restore_buffer_key};
#[cfg(test)]
pub(crate) use space::KeyspaceStats;
pub use space::{ExpiryMode, Keyspace};
pub(crate) use value::EMBEDDED_VALUE_BYTES_MAX;
pub use value::{
    Collection, HashedKey, NewExpiry, NewValue, Splice, Value, ValueType, WrongType, type_names,
};
