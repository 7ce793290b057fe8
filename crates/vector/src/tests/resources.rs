//! Bounds on memory and on the work between two chances to interrupt.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use super::*;
use crate::{DIMENSIONS_MAX, EF_CONSTRUCTION_MAX, Interrupted, M_MAX};

thread_local! {
    static LIVE_BYTES: Cell<isize> = const { Cell::new(0) };
    static LARGEST_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// Tracks the allocations of each test's thread.
struct TrackingAllocator;

#[global_allocator]
static ALLOCATOR: TrackingAllocator = TrackingAllocator;

// SAFETY: every call is forwarded unchanged to `System`, and the counters neither allocate nor unwind.
unsafe impl GlobalAlloc for TrackingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        LIVE_BYTES.set(LIVE_BYTES.get() + layout.size() as isize);
        LARGEST_BYTES.set(LARGEST_BYTES.get().max(layout.size()));
        // SAFETY: the caller passes a layout of non-zero size.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        LIVE_BYTES.set(LIVE_BYTES.get() - layout.size() as isize);
        // SAFETY: the caller passes a block that `alloc` obtained from `System` with this layout.
        unsafe { System.dealloc(pointer, layout) }
    }
}

fn build(count: usize, dimensions: usize, algorithm: Algorithm) -> VectorIndex {
    let mut random = Random::new(1);
    let mut index = VectorIndex::new(params(dimensions, Metric::Cosine, algorithm));
    (0..count).for_each(|label| insert(&mut index, label, &random.numbers(dimensions)));
    index
}

#[test]
fn memory_follows_the_number_of_vectors_whichever_labels_are_removed() {
    for algorithm in [Algorithm::Flat, hnsw(4, 8)] {
        let before = LIVE_BYTES.get();
        let mut index = build(10_000, 128, algorithm);
        let bytes_per_vector = index.memory_bytes() / 10_000;
        for step in 0..10_000 {
            index.remove(step * 7_919 % 10_000);
            let live_bytes = (LIVE_BYTES.get() - before) as usize;
            assert!(live_bytes <= index.len() * bytes_per_vector + 400_000);
            assert!(live_bytes.abs_diff(index.memory_bytes()) <= live_bytes / 50 + 2_000);
        }
        assert!(LIVE_BYTES.get() - before < 1_000);
    }
}

#[test]
fn growth_never_allocates_a_large_table() {
    LARGEST_BYTES.set(0);
    assert_eq!(build(40_000, 2, hnsw(2, 4)).len(), 40_000);
    assert!(LARGEST_BYTES.get() <= 128 * 1024);
}

#[test]
fn declared_sizes_cause_no_large_allocation() {
    assert!(build(0, DIMENSIONS_MAX, hnsw(M_MAX, EF_CONSTRUCTION_MAX)).memory_bytes() < 1_000);
    LARGEST_BYTES.set(0);
    let index = build(3, 4, hnsw(M_MAX, EF_CONSTRUCTION_MAX));
    assert_eq!(knn(&index, &[1.0; 4], usize::MAX, usize::MAX, None).0.len(), 3);
    assert!(LARGEST_BYTES.get() < 20_000);
}

#[test]
fn inserting_an_unchanged_vector_does_no_work() {
    let mut index = build(100, 4, hnsw(4, 8));
    let vector = index.params().convert(&[1.0; 4]).unwrap();
    index.insert(7, vector.clone());
    LARGEST_BYTES.set(0);
    index.insert(7, vector);
    assert_eq!(LARGEST_BYTES.get(), 0);
}

#[test]
fn free_step_releases_memory_in_proportion_to_its_budget() {
    let before = LIVE_BYTES.get();
    let mut index = build(5_000, 128, hnsw(4, 8));
    let total_bytes = LIVE_BYTES.get() - before;
    for step in 1..=5 {
        assert_eq!(index.free_step(1_000), step == 5);
        assert!((LIVE_BYTES.get() - before - total_bytes * (5 - step) / 5).abs() < total_bytes / 10);
        assert_eq!(knn(&index, &[1.0; 128], 1, 1, None).0, []);
    }
    assert!(LIVE_BYTES.get() - before < 1_000);
}

#[test]
fn queries_stop_at_the_first_refusal() {
    for algorithm in [Algorithm::Flat, hnsw(8, 16)] {
        let index = build(5_000, 16, algorithm);
        let query = index.params().convert(&[1.0; 16]).unwrap();
        let mut counts = Vec::new();
        let mut refuse = |count| {
            counts.push(count);
            false
        };
        assert_eq!(index.knn(&query, 200, None, None, &mut refuse), Err(Interrupted));
        assert_eq!(index.range(&query, 1.0, None, None, &mut refuse), Err(Interrupted));
        assert!(counts.len() == 2 && counts.iter().all(|count| (1..300).contains(count)), "{counts:?}");
    }
}
