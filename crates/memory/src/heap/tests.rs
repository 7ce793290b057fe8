//! Checks the process's heap against the contents of its blocks and against the kernel's resident memory.

use std::alloc::{Layout, alloc, alloc_zeroed, dealloc, realloc};

use pycluster_hashing::Rng;
use pycluster_testing::{case_count, resident_kb};

use super::*;
use crate::{heap_bytes, set_cache_limit};

const MIB: usize = 1 << 20;

/// Starts a test without cached pages, and returns the resident memory.
fn reset(cache_limit_bytes: usize) -> usize {
    // The harness's main thread allocates until it blocks, and the heap's accounting is process-wide.
    while std::fs::read_to_string("/proc/self/stat").unwrap().rsplit_once(") S ").is_none()
        && std::thread::current().name() != Some("main")
    {
        std::thread::yield_now();
    }
    enable_heap();
    set_cache_limit(cache_limit_bytes as u64);
    release_cached_pages(0, u64::MAX);
    resident_bytes()
}

fn resident_bytes() -> usize {
    resident_kb() as usize * 1_024
}

fn random_size(rng: &mut Rng) -> usize {
    let size_max = [100, 1_100, 1_100, 9_000, 9_000, 200_000][rng.next_below(6) as usize];
    1 + rng.next_below(size_max) as usize
}

#[test]
fn blocks_keep_their_contents_through_resizing_and_released_pages() {
    reset(MIB / 4);
    let mut blocks: Vec<(*mut u8, Layout, u8)> = Vec::with_capacity(1_000);
    let expected: Vec<Vec<u8>> = (0..8).map(|mark| vec![mark; 200_000]).collect();
    // SAFETY: the callers pass a live block with at least `size` initialised bytes.
    let holds = |block: *mut u8, size: usize, mark: u8| unsafe {
        std::slice::from_raw_parts(block, size) == &expected[usize::from(mark)][..size]
    };
    let (mut rng, before_bytes) = (Rng::from_seed(1), heap_bytes());
    let rounds = case_count(60_000);
    for round in 0.. {
        let (size, mark) = (random_size(&mut rng), 1 + rng.next_below(7) as u8);
        let wanted_count = if round < rounds { rng.next_below(1_000) as usize } else { 0 };
        // SAFETY: each block is used with the layout of its latest allocation, and is freed once.
        unsafe {
            let (block, layout) = if blocks.len() < wanted_count {
                let layout = Layout::from_size_align(size, [1, 16, 16, 64, 512][round as usize % 5]).unwrap();
                let is_zeroed = rng.next_below(2) == 0;
                let block = if is_zeroed { alloc_zeroed(layout) } else { alloc(layout) };
                assert!(!is_zeroed || holds(block, size, 0), "round {round}");
                (block, layout)
            } else if blocks.is_empty() {
                break;
            } else {
                let (block, layout, mark) = blocks.swap_remove(rng.next_below(blocks.len() as u64) as usize);
                assert!(holds(block, layout.size(), mark), "round {round}");
                if rng.next_below(2) == 0 {
                    dealloc(block, layout);
                    release_cached_pages(rng.next_below(2 * MIB as u64), 50_000);
                    continue;
                }
                let block = realloc(block, layout, size);
                assert!(holds(block, layout.size().min(size), mark), "round {round}");
                (block, Layout::from_size_align(size, layout.align()).unwrap())
            };
            assert!(block.addr() % layout.align() == 0 && owns(block));
            block.write_bytes(mark, size);
            blocks.push((block, layout, mark));
        }
    }
    assert_eq!(heap_bytes(), before_bytes);
    release_cached_pages(0, u64::MAX);
    let usage = heap_usage();
    assert!(usage.cached_bytes == 0 && usage.fragmented_bytes < MIB as u64 / 4, "{usage:?}");
}

#[test]
#[cfg(not(feature = "asan"))]
fn memory_of_freed_blocks_serves_the_slabs() {
    let idle_bytes = reset(MIB);
    let mut values: Vec<Vec<u8>> = (0..600).map(|_| vec![1; 80_000]).collect();
    let (mut slabs, mut rng) = (crate::SlabAllocator::new(), Rng::from_seed(2));
    let full_bytes = resident_bytes() - idle_bytes;
    while !values.is_empty() {
        values.swap_remove(rng.next_below(values.len() as u64) as usize);
        for _ in 0..20 {
            // SAFETY: the block was just allocated with 4,000 bytes.
            unsafe { slabs.allocate(4_000).write_bytes(1, 4_000) };
        }
        let bytes = resident_bytes() - idle_bytes;
        assert!(bytes < full_bytes + 5 * MIB, "{bytes} bytes are resident, after {full_bytes}");
    }
}

#[test]
#[cfg(not(feature = "asan"))]
fn usage_matches_the_resident_memory_and_relocation_reduces_it() {
    let (idle_bytes, before_bytes) = (reset(MIB), heap_bytes());
    let mut rng = Rng::from_seed(3);
    let mut values: Vec<Vec<u8>> =
        (0..8_000).map(|index| vec![index as u8 | 1; 4_000 + index % 2_000]).collect();
    values.retain(|_| rng.next_below(2) == 0);
    let expected = values.iter().map(|value| (value[0], value.len())).collect::<Vec<_>>();
    let fragmented_bytes = || {
        release_cached_pages(0, u64::MAX);
        let bytes = heap_usage().fragmented_bytes;
        let (reported, actual) = (heap_bytes() - before_bytes + bytes, resident_bytes() - idle_bytes);
        assert!(actual.abs_diff(reported as usize) < MIB, "{reported} reported, {actual} resident");
        bytes
    };
    let scattered_bytes = fragmented_bytes();
    while values.iter_mut().map(relocate_vec).filter(|is_moved| *is_moved).count() > 0 {}
    assert!(fragmented_bytes() < scattered_bytes / 3, "{} of {scattered_bytes}", fragmented_bytes());
    assert!(values.iter().zip(expected).all(|(value, (mark, len))| *value == vec![mark; len]));
}

#[test]
#[cfg(not(feature = "asan"))]
fn zeroed_allocation_does_not_become_resident() {
    let idle_bytes = reset(MIB);
    // This leaves cached pages at the start of the gap that the next block takes.
    let mut used = Vec::with_capacity(20 * MIB);
    used.resize(MIB / 8, 1u8);
    drop(std::hint::black_box(used));
    release_cached_pages(MIB as u64 / 8, u64::MAX);
    let zeros = std::hint::black_box(vec![0u8; 20 * MIB]);
    assert!(owns(zeros.as_ptr()) && resident_bytes() < idle_bytes + MIB);
    assert!(zeros.iter().all(|byte| *byte == 0));
}

#[test]
fn vector_grows_into_and_out_of_its_own_mapping() {
    reset(MIB);
    let (before_bytes, mut vector) = (heap_bytes(), vec![7u8; MIB]);
    vector.reserve_exact(REQUEST_BYTES_MAX);
    assert!(!owns(vector.as_ptr()));
    vector.shrink_to_fit();
    assert!(owns(vector.as_ptr()) && vector == vec![7; MIB]);
    drop(vector);
    assert_eq!(heap_bytes(), before_bytes);
}

#[test]
fn threads_free_each_others_blocks() {
    reset(MIB);
    let (sender, receiver) = std::sync::mpsc::sync_channel::<Vec<u8>>(100);
    std::thread::scope(|scope| {
        for seed in 1..4 {
            let (sender, mut rng) = (sender.clone(), Rng::from_seed(seed));
            scope.spawn(move || {
                (0..3_000).for_each(|_| sender.send(vec![seed as u8; random_size(&mut rng)]).unwrap())
            });
        }
        drop(sender);
        assert_eq!(receiver.iter().filter(|value| *value == vec![value[0]; value.len()]).count(), 9_000);
    });
}

#[test]
#[cfg(not(feature = "asan"))]
fn overwritten_link_of_a_free_block_aborts() {
    use crate::planted_faults::{assert_reported, plant};

    /// Selects a live block as the target of the link.
    const LIVE_BLOCK: Option<usize> = None;
    const TEXT: Option<usize> = Some(usize::from_ne_bytes(*b"xxxxxxxx"));
    let mut cases = vec![(100, Word::Next, TEXT), (100, Word::Next, Some(0))];
    for word in [Word::Next, Word::Previous, Word::Older, Word::Newer] {
        cases.extend([TEXT, Some(0), LIVE_BLOCK].map(|link| (MIB, word, link)));
    }
    assert_reported("has an invalid link", &cases, |(size, word, link)| {
        let (mut heap, layout) = (Heap::EMPTY, Layout::array::<u8>(size).unwrap());
        let payloads = [(); 7].map(|()| heap.allocate(layout, 0).unwrap().0);
        // SAFETY: each block is freed once, and the overwritten word is within the middle block of the lists.
        unsafe {
            for index in [1, 3, 5] {
                heap.free(payloads[index], size);
            }
            let link = link.unwrap_or(Block::from_payload(payloads[0]).0);
            plant(payloads[3].cast::<usize>().add(word as usize - 1), link);
            heap.free(payloads[2], size);
        }
        for _ in 0..3 {
            heap.allocate(layout, 0);
        }
    });
}
