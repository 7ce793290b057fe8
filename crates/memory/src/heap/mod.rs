//! The heap of a node: every Rust allocation that is not in a slab.
//!
//! The C library keeps freed memory resident while anything at a higher address is in use, and does not report
//! how much. A cache whose large values gave way to small ones would thus occupy twice its limit. This heap knows
//! its resident pages, keeps a limited cache of free ones, and releases the others before the process grows.
//!
//! Its blocks have the same overhead as the C library's. Freeing never makes a system call.

mod arena;
mod block;
mod pages;
#[cfg(test)]
mod tests;

use std::alloc::Layout;
use std::ptr::{self, NonNull};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use self::arena::Arena;
use self::block::{ALIGN_BYTES, BLOCK_BYTES_MIN, Block, HEADER_BYTES, Word};
use self::pages::{SEGMENT_BYTES, is_in_segment};
use crate::poison::{poison, unpoison};
#[cfg(feature = "asan")]
use crate::quarantine::Quarantine;
use crate::residency::{cache_limit_bytes, record_growth, slab_cache_limit_bytes};

/// Larger requests go to the C library, which gives each its own mapping.
pub(crate) const REQUEST_BYTES_MAX: usize = SEGMENT_BYTES / 2;
/// Blocks up to this size have their own arena, so that they do not pin the pages between large ones.
const SMALL_BYTES_MAX: usize = 1 << 10;
/// Freed small blocks of each size that are kept for reuse without merging them.
const RECENT_BLOCKS_MAX: u8 = 16;
const RECENT_SIZES: usize = SMALL_BYTES_MAX / ALIGN_BYTES + 1;
/// Larger blocks waste too little at their ends to be worth moving.
const MOVED_BYTES_MAX: usize = 64 << 10;
/// A buffer that has outgrown this size moves to a gap of twice its size, so that growing in steps takes linear time.
const GROWING_BYTES_MIN: usize = 1 << 20;

static HEAP: Mutex<Heap> = Mutex::new(Heap::EMPTY);
static IS_ENABLED: AtomicBool = AtomicBool::new(false);
/// A copy of `Heap::allocated_bytes` that can be read without the lock.
static ALLOCATED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The state of the heap, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct HeapUsage {
    /// Free pages that are resident, and can be released at any time.
    pub cached_bytes: u64,
    /// Free memory that shares its pages with allocated blocks.
    pub fragmented_bytes: u64,
    /// The total size of all blocks that [`relocate_vec`] has moved.
    pub moved_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Uninitialised,
    Zeroed,
    /// The replacement for a block that could not be resized in place.
    Growth,
}

/// Makes all further allocations use this heap. Until then they use the C library's, whose per-thread arenas
/// suit a process with several busy threads, such as the proxy.
pub fn enable_heap() {
    // Only the sanitizer's own heap detects leaks, and records where a block was allocated and freed.
    #[cfg(feature = "asan")]
    if std::env::var_os("PYCLUSTER_SANITIZER_HEAP").is_some() {
        return;
    }
    IS_ENABLED.store(true, Ordering::Relaxed);
}

pub fn heap_usage() -> HeapUsage {
    lock().usage()
}

/// Releases up to about `bytes_max` of the cached pages beyond `kept_bytes`. Returns true if more remain.
pub fn release_cached_pages(kept_bytes: u64, bytes_max: u64) -> bool {
    let mut heap = lock();
    if kept_bytes == 0 {
        heap.merge_recent_blocks();
    }
    heap.release(kept_bytes as usize, bytes_max as usize);
    heap.cached_bytes() as u64 > kept_bytes
}

/// Moves a vector's buffer if that reduces fragmentation. Returns true if it was moved.
pub fn relocate_vec(vector: &mut Vec<u8>) -> bool {
    let (capacity, len) = (vector.capacity(), vector.len());
    if !(1..=MOVED_BYTES_MAX).contains(&capacity) || !owns(vector.as_ptr()) {
        return false;
    }
    // SAFETY: the buffer is a live block of this heap, and its layout is `capacity` bytes with alignment 1.
    let Some(payload) = (unsafe { lock().allocate_replacement(vector.as_ptr(), capacity) }) else {
        return false;
    };
    // SAFETY: the new block is distinct and was allocated for the same layout, and `len` bytes are copied to it.
    *vector = unsafe {
        payload.as_ptr().copy_from_nonoverlapping(vector.as_ptr(), len);
        Vec::from_raw_parts(payload.as_ptr(), len, capacity)
    };
    true
}

/// Returns the heap memory that an allocation of `size` bytes occupies.
#[inline]
pub fn chunk_bytes(size: usize) -> usize {
    (size + HEADER_BYTES).next_multiple_of(ALIGN_BYTES)
}

/// Returns the sum of [`chunk_bytes`] over all live allocations.
#[inline]
pub(crate) fn allocated_bytes() -> usize {
    ALLOCATED_BYTES.load(Ordering::Relaxed)
}

/// Whether a new allocation with this layout belongs in this heap.
#[inline]
pub(crate) fn serves(layout: Layout) -> bool {
    IS_ENABLED.load(Ordering::Relaxed)
        && layout.size() <= REQUEST_BYTES_MAX
        && layout.align() <= SMALL_BYTES_MAX
}

/// Whether `pointer` was allocated here.
#[inline]
pub(crate) fn owns(pointer: *const u8) -> bool {
    is_in_segment(pointer)
}

/// Allocates a block for a layout that the heap [`serves`]. Returns null if the address space is exhausted.
#[inline]
pub(crate) fn allocate(layout: Layout, purpose: Purpose) -> *mut u8 {
    let is_growing = purpose == Purpose::Growth && layout.size() >= GROWING_BYTES_MIN;
    let gap_bytes = if is_growing { (2 * layout.size()).min(SEGMENT_BYTES / 4 * 3) } else { 0 };
    let Some((payload, zeros)) = lock().allocate(layout, gap_bytes) else { return ptr::null_mut() };
    if purpose == Purpose::Zeroed {
        // SAFETY: the payload has `layout.size()` bytes.
        unsafe { zero_except(payload, layout.size(), zeros) };
    }
    payload
}

/// # Safety
/// `payload` must be a live allocation of `size` bytes that the heap [`owns`]. It must not be used afterwards.
#[inline]
pub(crate) unsafe fn free(payload: *mut u8, size: usize) {
    // SAFETY: the requirements are the same.
    unsafe { lock().free(payload, size) }
}

/// Resizes an allocation in place, if possible.
///
/// # Safety
/// `payload` must be a live allocation of `old_size` bytes that the heap [`owns`].
#[inline]
pub(crate) unsafe fn resize(payload: *mut u8, old_size: usize, size: usize) -> bool {
    // SAFETY: the requirements are the same.
    size <= REQUEST_BYTES_MAX && unsafe { lock().resize(payload, old_size, size) }
}

/// Offsets memory that is about to become resident outside the heap, by releasing cached pages.
pub(crate) fn make_room(bytes: usize) {
    lock().offset_growth(bytes, slab_cache_limit_bytes());
}

/// Fills an allocation with zeros. It skips the addresses in `zeros`, whose pages thus need not become resident.
unsafe fn zero_except(payload: *mut u8, size: usize, zeros: std::ops::Range<usize>) {
    let start = zeros.start.saturating_sub(payload.addr()).min(size);
    let end = zeros.end.saturating_sub(payload.addr()).clamp(start, size);
    // SAFETY: the caller owns `size` bytes at `payload`, and both ranges are within them.
    unsafe {
        payload.write_bytes(0, start);
        payload.add(end).write_bytes(0, size - end);
    }
}

/// No code allocates, or takes another lock, while it holds this one.
#[inline]
fn lock() -> MutexGuard<'static, Heap> {
    HEAP.lock().unwrap_or_else(PoisonError::into_inner)
}

struct Heap {
    small: Arena,
    large: Arena,
    /// For each small size, a stack of freed blocks that still count as allocated in their arena, and its height.
    recent: [(Block, u8); RECENT_SIZES],
    allocated_bytes: usize,
    moved_bytes: usize,
    #[cfg(feature = "asan")]
    quarantine: Quarantine<1_024>,
}

impl Heap {
    const EMPTY: Self = Self {
        small: Arena::EMPTY,
        large: Arena::EMPTY,
        recent: [(Block::NONE, 0); RECENT_SIZES],
        allocated_bytes: 0,
        moved_bytes: 0,
        #[cfg(feature = "asan")]
        quarantine: Quarantine::EMPTY,
    };

    fn usage(&self) -> HeapUsage {
        let unused_bytes = self.small.resident_bytes() + self.large.resident_bytes() - self.allocated_bytes;
        #[cfg(feature = "asan")]
        let unused_bytes = unused_bytes - self.quarantine.bytes();
        HeapUsage {
            cached_bytes: self.cached_bytes() as u64,
            fragmented_bytes: (unused_bytes - self.cached_bytes()) as u64,
            moved_bytes: self.moved_bytes as u64,
        }
    }

    /// Returns the payload, and addresses within it that are known to hold zeros.
    #[inline]
    fn allocate(&mut self, layout: Layout, gap_bytes: usize) -> Option<(*mut u8, std::ops::Range<usize>)> {
        let (size, align) = (block_bytes(layout.size()), layout.align());
        let (block, zeros) = match self.recent.get_mut(size / ALIGN_BYTES) {
            Some((top, height)) if *height > 0 && align <= ALIGN_BYTES => {
                // SAFETY: `free` has stored the link in the block, which nothing else uses.
                (unsafe { Block::pop(top, height) }, 0..0)
            }
            _ if align <= ALIGN_BYTES => self.grow(size, |arena| arena.allocate(size, gap_bytes))?,
            _ => (self.grow(size, |arena| arena.allocate_aligned(size, align))?, 0..0),
        };
        self.count(0, chunk_bytes(layout.size()));
        unpoison(block.payload(), layout.size());
        Some((block.payload(), zeros))
    }

    #[inline]
    unsafe fn free(&mut self, payload: *mut u8, size: usize) {
        self.count(chunk_bytes(size), 0);
        // SAFETY: the caller gives up a live block, and the quarantine returns each block once, with its size.
        unsafe {
            #[cfg(feature = "asan")]
            if let Some((payload, size)) = self.quarantine.exchange(NonNull::new_unchecked(payload), size) {
                self.recycle(payload.as_ptr(), size);
            }
            #[cfg(not(feature = "asan"))]
            self.recycle(payload, size);
        }
    }

    /// Makes a freed block available for reuse.
    #[inline]
    unsafe fn recycle(&mut self, payload: *mut u8, size: usize) {
        let (block, size) = (Block::from_payload(payload), block_bytes(size));
        // SAFETY: the caller passes a live block, and its size selects the arena that allocated it.
        unsafe {
            match self.recent.get_mut(size / ALIGN_BYTES) {
                Some((top, height)) if *height < RECENT_BLOCKS_MAX => {
                    *height += 1;
                    block.set(Word::Next, std::mem::replace(top, block).0);
                }
                _ => self.arena(size).free(block),
            }
        }
    }

    unsafe fn resize(&mut self, payload: *mut u8, old_size: usize, size: usize) -> bool {
        let bytes = block_bytes(size);
        let is_resized = (block_bytes(old_size) <= SMALL_BYTES_MAX) == (bytes <= SMALL_BYTES_MAX)
            // SAFETY: the caller passes a live block, and both sizes select the arena that allocated it.
            && self.grow(bytes, |arena| unsafe { arena.resize(Block::from_payload(payload), bytes) });
        if is_resized {
            self.count(chunk_bytes(old_size), chunk_bytes(size));
            poison(payload, old_size);
            unpoison(payload, size);
        }
        is_resized
    }

    unsafe fn allocate_replacement(&mut self, payload: *const u8, size: usize) -> Option<NonNull<u8>> {
        let (old, bytes) = (Block::from_payload(payload), block_bytes(size));
        // SAFETY: the caller passes a live block, and its size selects the arena that allocated it.
        let block = self.grow(bytes, |arena| unsafe { arena.allocate_replacement(old, bytes) })?;
        self.count(0, chunk_bytes(size));
        self.moved_bytes += bytes;
        unpoison(block.payload(), size);
        NonNull::new(block.payload())
    }

    /// Runs an operation on the arena for blocks of `size` bytes, and offsets the pages that it makes resident.
    #[inline(never)]
    fn grow<T>(&mut self, size: usize, operation: impl FnOnce(&mut Arena) -> T) -> T {
        let arena = self.arena(size);
        let resident_bytes = arena.resident_bytes();
        let result = operation(arena);
        let grown_bytes = arena.resident_bytes() - resident_bytes;
        if grown_bytes > 0 {
            self.offset_growth(grown_bytes, cache_limit_bytes());
        }
        result
    }

    /// Releases twice as much as the process grows, so that an oversized cache shrinks at a bounded cost.
    #[cold]
    fn offset_growth(&mut self, bytes: usize, kept_bytes: usize) {
        record_growth(bytes);
        self.release(kept_bytes, 2 * bytes);
    }

    fn release(&mut self, kept_bytes: usize, bytes_max: usize) {
        let bytes = self.cached_bytes().saturating_sub(kept_bytes).min(bytes_max);
        let Self { small, large, .. } = self;
        let (first, second) =
            if small.cached_bytes() > large.cached_bytes() { (small, large) } else { (large, small) };
        second.release(bytes.saturating_sub(first.release(bytes)));
    }

    fn merge_recent_blocks(&mut self) {
        #[cfg(feature = "asan")]
        while let Some((payload, size)) = self.quarantine.pop() {
            // SAFETY: `free` queued the block with its size, and did not recycle it.
            unsafe { self.recycle(payload.as_ptr(), size) };
        }
        for (top, height) in &mut self.recent {
            while *height > 0 {
                // SAFETY: the stack holds `height` linked blocks of the small arena, which nothing else uses.
                unsafe { self.small.free(Block::pop(top, height)) };
            }
        }
    }

    #[inline]
    fn cached_bytes(&self) -> usize {
        self.small.cached_bytes() + self.large.cached_bytes()
    }

    #[inline]
    fn arena(&mut self, size: usize) -> &mut Arena {
        if size <= SMALL_BYTES_MAX { &mut self.small } else { &mut self.large }
    }

    #[inline]
    fn count(&mut self, freed_bytes: usize, allocated_bytes: usize) {
        self.allocated_bytes = self.allocated_bytes - freed_bytes + allocated_bytes;
        ALLOCATED_BYTES.store(self.allocated_bytes, Ordering::Relaxed);
    }
}

#[inline]
fn block_bytes(size: usize) -> usize {
    chunk_bytes(size).max(BLOCK_BYTES_MIN)
}
