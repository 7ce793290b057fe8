//! Compares the memory that an index reports with its allocations, and bounds the size of each step.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use crate::random::Random;
use crate::support::Fixture;

const DOCUMENTS: usize = 4_000;

thread_local! {
    /// The bytes that this thread has allocated and freed, including the headers and padding of `malloc`.
    static ALLOCATED: Cell<usize> = const { Cell::new(0) };
    static FREED: Cell<usize> = const { Cell::new(0) };
}

struct CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

// SAFETY: every call is forwarded unchanged to `System`. The counters neither allocate nor unwind.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED.set(ALLOCATED.get().wrapping_add((layout.size() + 8).next_multiple_of(16)));
        // SAFETY: the caller passes a layout of non-zero size.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        FREED.set(FREED.get().wrapping_add((layout.size() + 8).next_multiple_of(16)));
        // SAFETY: the caller passes a block that `alloc` obtained from `System` for `layout`.
        unsafe { System.dealloc(pointer, layout) }
    }
}

fn live_bytes() -> usize {
    ALLOCATED.get().wrapping_sub(FREED.get())
}

fn write(fixture: &mut Fixture, random: &mut Random, n: usize) {
    let text: Vec<_> = [5, 50, 500, 50_000].map(|count| format!("w{}", random.below(count))).into();
    let (tag, number) = (format!("id{n},group{}", n % 7), random.below(1 << 30).to_string());
    fixture.set_hash(&format!("doc:{n}"), &[("t", text.join(" ")), ("tag", tag), ("n", number)]);
}

#[test]
fn reported_memory_is_close_to_the_allocated_memory() {
    for schema in ["t TEXT NOSTEM", "tag TAG SORTABLE", "n NUMERIC SORTABLE absent TAG INDEXMISSING"] {
        let (mut fixture, mut random) = (Fixture::new(&format!("SCHEMA {schema}")), Random::new(1));
        let baseline = live_bytes();
        let allocated = || live_bytes().wrapping_sub(baseline);
        let check = |fixture: &Fixture| {
            let ratio = fixture.index.memory_bytes() as f64 / allocated() as f64;
            assert!((0.9..1.1).contains(&ratio), "{schema}: {ratio}");
        };
        (0..DOCUMENTS).for_each(|n| write(&mut fixture, &mut random, n));
        check(&fixture);
        (0..DOCUMENTS).filter(|n| n % 4 != 0).for_each(|n| fixture.delete(&format!("doc:{n}")));
        check(&fixture);
        (0..DOCUMENTS).step_by(4).for_each(|n| fixture.delete(&format!("doc:{n}")));
        assert_eq!(fixture.index.memory_bytes(), 0, "{schema}");
        assert!(allocated() < 1_024, "{schema}");
    }
}

/// Counts bytes instead of time, which is deterministic. Rehashing or doubling a table would exceed the bound.
#[test]
fn no_update_or_free_step_handles_memory_in_proportion_to_the_index() {
    const STEP_BYTES_MAX: usize = 64 << 10;
    let (mut fixture, mut random) = (Fixture::new("SCHEMA t TEXT NOSTEM tag TAG n NUMERIC"), Random::new(2));
    for n in 0..3 * DOCUMENTS {
        let before = ALLOCATED.get();
        write(&mut fixture, &mut random, n);
        assert!(ALLOCATED.get() - before < STEP_BYTES_MAX, "document {n}");
    }
    let mut is_done = false;
    while !is_done {
        let before = FREED.get();
        is_done = fixture.index.free_step(16);
        assert!(FREED.get() - before < STEP_BYTES_MAX);
    }
    let before = FREED.get();
    drop(fixture);
    assert!(FREED.get() - before < STEP_BYTES_MAX);
}
