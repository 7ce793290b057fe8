//! The engine's slab allocator and memory accounting.

mod accounting;
mod allocator;
mod drain;
mod holder;
mod paged_bytes;
mod poison;
mod region;
mod size_classes;
mod slab;
mod slab_bytes;
mod uncounted;

pub use accounting::{CountingAllocator, disable_deferred_coalescing, heap_bytes, trim_heap};
pub use accounting::{chunk_bytes, record_slab_bytes_change};
pub use allocator::SlabAllocator;
pub use drain::DrainSelection;
pub use holder::start_memory_holder;
pub use paged_bytes::PagedBytes;
pub use region::use_huge_pages;
pub use slab_bytes::{SlabBytes, shared_slabs};
pub use uncounted::UncountedBytes;

/// Tracks the number of allocated bytes, against which `maxmemory` is enforced.
#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;
