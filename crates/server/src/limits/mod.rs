//! The memory limits that a write must pass.

pub mod compression;
pub mod coordination;
pub mod host_memory;
pub mod memory;
pub mod rebuild_reserve;
pub mod restore_buffers;
pub mod shard;
pub mod write_priority;
