//! The data of a node: the keyspace and its value types, expiry, eviction, the RDB format, and the hooks that keep
//! search indexes current. The crate knows nothing of clients, commands or settings.

pub mod collections;
pub mod dialect;
pub mod evict;
pub mod extension_types;
pub mod keyspace;
pub mod once;
pub mod prefix_map;
pub mod rdb;
pub mod sampling;
pub mod search;
pub mod segmented;
