//! The data path of a pycluster node: protocol, keyspace, commands, eviction and reactor.
//!
//! The library does not depend on Python. `python.rs` (feature `python`) is a thin binding over
//! [`engine::Engine`].

pub mod access;
pub mod acl;
pub mod aof;
mod bits;
pub mod changes;
pub mod clients;
pub mod clock;
pub mod collections;
pub mod command_table;
pub mod commands;
pub mod config;
pub mod coordination_limit;
pub mod descriptors;
pub mod disk;
pub mod dispatch;
pub mod engine;
pub mod evict;
pub mod export;
pub mod extension_types;
mod geo;
pub mod glob;
mod hashing;
pub mod hot_keys;
mod hyperloglog;
pub mod keyspace;
pub mod links;
pub mod loading;
pub mod log_lines;
mod long_double;
mod lua;
pub mod memory;
pub mod memory_limit;
mod migration;
pub mod observe;
pub mod once;
pub mod ownership;
pub mod proxy;
pub mod pubsub;
#[cfg(feature = "python")]
mod python;
pub mod rdb;
pub mod reactor;
pub mod replication;
pub mod resp;
pub mod scheduling;
pub mod scripts;
pub mod search;
mod search_coordinator;
pub mod segmented;
pub mod server;
pub mod slot;
pub mod snapshot;
mod sockets;
mod tcp_liveness;
#[cfg(test)]
mod testing;
mod text;
pub mod tls;
pub mod tracking;
mod value_types;
mod version;
pub mod waker;

/// Tracks the number of allocated bytes, against which `maxmemory` is enforced.
#[global_allocator]
static ALLOCATOR: memory::CountingAllocator = memory::CountingAllocator;
