//! The keyspace: each database consists of 16,384 small hash tables of packed entries.
//!
//! [`Keyspace`] holds the [`Database`]s and their memory. A database has one table per slot. A table consists
//! of segments of [`Cell`](cell::Cell)s, which point to entries, and each entry is a single allocation.
//! Commands access a database through [`Keys`], which hides expired keys.

mod cell;
mod database;
mod database_mut;
mod databases;
mod deadlines;
mod defragment;
mod draft;
mod edit;
mod effects;
mod encoding;
mod entry;
mod entry_table;
mod expire;
mod expire_fields;
mod expire_local;
mod hasher;
mod header;
mod image;
#[cfg(test)]
mod image_tests;
mod image_walk;
mod item;
mod keys;
mod lag;
mod owned;
mod prefetch;
mod promises;
mod protection;
mod segment;
mod space;
mod store;
pub mod table;
mod usage;
mod value;

pub use cell::{Cell, ORDER_BITS};
pub use database::{Database, TtlSample};
pub use database_mut::DatabaseMut;
pub use databases::describe_count;
pub use defragment::DefragmentationStats;
pub use draft::EMBEDDED_VALUE_BYTES_MAX;
pub use edit::{Edit, Form, PackedForm};
pub use effects::{Effect, Effects};
pub use entry::EntryRef;
pub use hasher::KeyHasher;
pub use image_walk::ImageProgress;
pub use item::{CasClock, ITEM_FIELD, Item, ItemState};
pub use keys::Keys;
pub use lag::LagHistogram;
pub use owned::EntryMut;
pub use prefetch::prefetch;
pub use promises::flush_record;
pub use space::{ExpiryMode, Keyspace, KeyspaceStats};
pub use usage::{KEYS_PER_SAMPLE, Usage, Use, UseKind};
pub use value::{Collection, HashedKey, NewExpiry, NewValue, Splice, Value, ValueType, WrongType};
