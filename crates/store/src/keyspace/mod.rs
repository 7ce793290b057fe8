//! The keyspace: each database consists of 16,384 small hash tables of packed entries.
//!
//! [`Keyspace`] holds the [`Database`]s and their memory. A database has one table per slot. A table consists
//! of segments of [`Cell`](cell::Cell)s, which point to entries, and each entry is a single allocation.
//! Commands access a database through [`Keys`], which hides expired keys.

mod access_log;
mod cell;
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
mod keys;
mod memcached_state;
mod prefetch;
mod protection;
mod protection_state;
mod scheduled_flushes;
mod segment;
mod snapshot;
mod snapshot_walk;
mod space;
mod store;
pub mod table;
mod value;

pub use access_log::{AccessEvent, AccessKind, AccessLog, KEYS_PER_SAMPLE};
pub use cell::{Cell, ORDER_BITS};
pub use database::{Database, KeyPosition, TtlSample};
pub use database_mut::DatabaseMut;
pub use databases::describe_database_limit;
pub use defragment_state::DefragmentationStats;
pub use edit::{CollectionEdit, PackedCollection, Representation};
pub use effects::{Effect, Effects};
pub use entry::EntryRef;
pub use entry_builder::EMBEDDED_VALUE_BYTES_MAX;
pub use entry_mut::EntryMut;
pub use expiry_lag::LagHistogram;
pub use extension::ExtensionRef;
pub use hasher::KeyHasher;
pub use item::{CasGenerator, ITEM_AUX_FIELD, Item, ItemState};
pub use keys::Keys;
pub use memcached_state::encode_flush_record;
pub use prefetch::{CACHE_LINE_BYTES, prefetch};
pub use protection_state::CoordinationUsage;
pub use snapshot_walk::SnapshotProgress;
pub use space::{ExpiryMode, Keyspace, KeyspaceStats};
pub use value::{
    Collection, HashedKey, NewExpiry, NewValue, Splice, Value, ValueType, WrongType, type_names,
};
