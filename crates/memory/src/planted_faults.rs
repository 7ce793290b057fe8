//! Plants memory errors in child processes, and checks that each error stops its process with a report.

use std::process::Command;

use rustix::process::{Resource, Rlimit, setrlimit};

const CASE_VARIABLE: &str = "PYCLUSTER_PLANTED_FAULT";
const PLANTED: &str = "planting the fault";

/// Runs the current test again for each case, in a process that calls `fault` and must fail with `report`.
/// The report must follow the call of [`plant`].
pub(crate) fn assert_reported<T: Copy>(report: &str, cases: &[T], fault: impl Fn(T)) {
    if let Ok(index) = std::env::var(CASE_VARIABLE) {
        setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) }).unwrap();
        fault(cases[index.parse::<usize>().unwrap()]);
        std::process::exit(0);
    }
    for index in 0..cases.len() {
        let output = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "--nocapture", std::thread::current().name().unwrap()])
            .envs([(CASE_VARIABLE, index.to_string().as_str()), ("ASAN_OPTIONS", "symbolize=0")])
            .output()
            .unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        let is_reported = stderr.split_once(PLANTED).is_some_and(|(_, rest)| rest.contains(report));
        assert!(is_reported && !output.status.success(), "case {index}: {}\n{stderr}", output.status);
    }
}

/// Writes `value` to memory that the caller does not own.
///
/// # Safety
/// `target` must be mapped and aligned, and the process must be a child of [`assert_reported`].
pub(crate) unsafe fn plant<T>(target: *mut T, value: T) {
    eprintln!("{PLANTED}");
    // SAFETY: the address is mapped and aligned. The write is deliberately invalid, in a disposable process.
    unsafe { std::hint::black_box(target).write_volatile(value) };
}

#[test]
#[cfg(not(feature = "asan"))]
fn slab_link_beyond_the_used_blocks_aborts() {
    assert_reported("has an invalid link", &[64, 4_096], |size| {
        let mut slabs = crate::SlabAllocator::new();
        let [block, _] = [(); 2].map(|()| slabs.allocate(size));
        // SAFETY: the block is freed once, and its slab stays mapped.
        unsafe {
            slabs.free(block, size);
            plant(block.as_ptr().cast(), 1_000u16);
        }
        slabs.allocate(size);
    });
}

#[cfg(feature = "asan")]
mod sanitizer {
    use std::hint::black_box;

    use super::{assert_reported, plant};
    use crate::{SlabAllocator, enable_heap, heap};

    const REPORT: &str = "AddressSanitizer: use-after-poison";
    /// Sizes of both arenas, with and without padding before the next header.
    const HEAP_SIZES: [usize; 4] = [1, 24, 5_000, 40_001];
    /// Block sizes of small and medium slabs.
    const SLAB_SIZES: [usize; 4] = [8, 2_048, 4_096, 32_768];

    fn heap_block(size: usize) -> Vec<u8> {
        enable_heap();
        let block = black_box(vec![1; size]);
        assert!(heap::owns(block.as_ptr()));
        block
    }

    #[test]
    fn heap_overrun_towards_a_live_neighbour_is_caught() {
        assert_reported(REPORT, &HEAP_SIZES, |size| {
            let [mut block, _neighbour] = [size; 2].map(heap_block);
            // SAFETY: the segment continues after the block.
            unsafe { plant(block.as_mut_ptr().add(size), 0) };
        });
    }

    #[test]
    fn heap_overrun_after_shrinking_is_caught() {
        assert_reported(REPORT, &HEAP_SIZES, |size| {
            let mut block = heap_block(size + 100);
            block.truncate(size);
            block.shrink_to_fit();
            // SAFETY: the segment continues after the block.
            unsafe { plant(block.as_mut_ptr().add(size), 0) };
        });
    }

    #[test]
    fn heap_use_after_free_is_caught_despite_a_new_allocation() {
        assert_reported(REPORT, &HEAP_SIZES, |size| {
            let mut block = heap_block(size);
            let stale = block.as_mut_ptr();
            drop(block);
            let _replacement = heap_block(size);
            // SAFETY: segments are never unmapped.
            unsafe { plant(stale, 0) };
        });
    }

    #[test]
    fn slab_overrun_towards_a_live_neighbour_is_caught() {
        assert_reported(REPORT, &SLAB_SIZES, |size| {
            let mut slabs = SlabAllocator::new();
            let [block, _neighbour] = [(); 2].map(|()| slabs.allocate(size));
            // SAFETY: the slab continues after the block.
            unsafe { plant(block.as_ptr().add(size), 0) };
        });
    }

    #[test]
    fn slab_use_after_free_is_caught_despite_a_new_allocation() {
        assert_reported(REPORT, &SLAB_SIZES, |size| {
            let mut slabs = SlabAllocator::new();
            let stale = slabs.allocate(size);
            // SAFETY: the block is freed once, and its slab stays mapped.
            unsafe {
                slabs.free(stale, size);
                slabs.allocate(size);
                plant(stale.as_ptr(), 0);
            }
        });
    }
}
