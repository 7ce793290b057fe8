//! The engine's slab allocator and memory accounting.

mod accounting;
mod allocator;
mod classes;
mod drain;
mod keeper;
mod region;
mod slab;
mod slab_bytes;

pub use accounting::{CountingAllocator, heap_bytes, trim_heap};
pub(crate) use accounting::{chunk_bytes, count_heap_bytes};
pub use allocator::SlabAllocator;
pub use drain::Choice;
pub use keeper::start_keeper;
pub use region::use_huge_pages;
pub use slab_bytes::{SlabBytes, shared_slabs};
