//! The engine's slab allocator, heap and memory accounting.

mod accounting;
mod allocator;
mod corruption;
mod drain;
mod heap;
mod holder;
mod mapping;
mod paged_bytes;
#[cfg(test)]
mod planted_faults;
mod poison;
#[cfg(feature = "asan")]
mod quarantine;
mod region;
mod residency;
mod size_classes;
mod slab;
mod slab_bytes;
mod uncounted;

pub use accounting::{CountingAllocator, heap_bytes, record_slab_bytes_change, trim_heap};
pub use allocator::SlabAllocator;
pub use drain::DrainSelection;
pub use heap::{HeapUsage, chunk_bytes, enable_heap, heap_usage, release_cached_pages, relocate_vec};
pub use holder::start_memory_holder;
pub use paged_bytes::PagedBytes;
pub use region::use_huge_pages;
pub use residency::{CACHE_BYTES_DEFAULT, grown_bytes, set_cache_limit};
pub use slab_bytes::{SlabBytes, shared_slabs};
pub use uncounted::UncountedBytes;

/// Tracks the number of allocated bytes, against which `maxmemory` is enforced.
#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;
