//! The tests of `pycluster_commands` that need a running node.

mod blocking;
mod client_pause;
mod cluster_slot_stats;
mod debug;
mod dispatch_once;
mod extension_type_conformance;
mod generic_sort;
mod hotkeys;
mod hotkeys_top;
mod list_blocking;
mod memcached;
mod memcached_binary;
mod pubsub;
mod scripting;
mod stream_nack;
mod stream_read;
mod transaction;
