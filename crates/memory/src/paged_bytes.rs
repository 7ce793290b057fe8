//! A large byte array that is cheap to create, to share with a snapshot and to free in steps.

use std::ops::Range;
use std::sync::Arc;

use super::{SlabAllocator, SlabBytes, chunk_bytes, record_slab_bytes_change, shared_slabs};

/// Small pages keep copy-on-write cheap for random writes.
const PAGE_BYTES: usize = 4 << 10;
/// Balances the cost of sharing an array, which is per directory, against that of the first write to a
/// directory, which is per page.
const DIRECTORY_PAGES: usize = 32;
const DIRECTORY_BYTES: usize = DIRECTORY_PAGES * PAGE_BYTES;
/// An array of up to this length has one block and no pages.
const FLAT_BYTES_MAX: usize = 16 << 10;
/// The reference counts that precede the value of an `Arc`.
const ARC_HEADER_BYTES: usize = 2 * size_of::<usize>();
static ZEROS: [u8; FLAT_BYTES_MAX] = [0; FLAT_BYTES_MAX];

type Directory = [Option<Arc<SlabBytes>>; DIRECTORY_PAGES];

/// A fixed-length byte array in copy-on-write pages. A page is allocated by its first write, but counts as
/// used memory from the start, so that `maxmemory` applies when the array is created.
#[derive(Debug)]
pub struct PagedBytes(Representation);

#[derive(Debug)]
enum Representation {
    Flat(SlabBytes),
    Paged(Pages),
}

/// A two-level page table. A missing directory or page contains only zeros.
#[derive(Debug)]
struct Pages {
    directories: Vec<Option<Arc<Directory>>>,
    len: usize,
    reservation: Reservation,
}

/// A number of bytes that count as heap memory although they have not been allocated.
#[derive(Debug)]
struct Reservation(usize);

impl PagedBytes {
    pub fn zeroed(len: usize) -> Self {
        if len <= FLAT_BYTES_MAX {
            return Self(Representation::Flat(SlabBytes::from_slice(&ZEROS[..len])));
        }
        let directories = vec![None; len.div_ceil(DIRECTORY_BYTES)];
        Self(Representation::Paged(Pages {
            directories,
            len,
            reservation: Reservation::new(tree_bytes(len)),
        }))
    }

    /// Returns the memory usage of an array of `len` bytes, excluding `Self`.
    pub fn memory_bytes_for(len: usize) -> usize {
        if len <= FLAT_BYTES_MAX {
            return SlabAllocator::usable_bytes(len.max(1));
        }
        tree_bytes(len) + chunk_bytes(len.div_ceil(DIRECTORY_BYTES) * size_of::<usize>())
    }

    /// Returns the approximate number of allocations in arrays that use `memory_bytes` in total.
    pub fn part_count_for(memory_bytes: usize) -> usize {
        memory_bytes.div_ceil(PAGE_BYTES)
    }

    pub fn length(&self) -> usize {
        match &self.0 {
            Representation::Flat(bytes) => bytes.len(),
            Representation::Paged(pages) => pages.len,
        }
    }

    #[inline]
    pub fn byte(&self, offset: usize) -> u8 {
        match &self.0 {
            Representation::Flat(bytes) => bytes[offset],
            Representation::Paged(pages) => pages.page(offset).map_or(0, |page| page[offset % PAGE_BYTES]),
        }
    }

    #[inline]
    pub fn byte_mut(&mut self, offset: usize) -> &mut u8 {
        match &mut self.0 {
            Representation::Flat(bytes) => &mut bytes[offset],
            Representation::Paged(pages) => &mut pages.page_mut(offset)[offset % PAGE_BYTES],
        }
    }

    /// Returns the bytes in `range` as consecutive slices.
    #[inline]
    pub fn slices(&self, range: Range<usize>) -> impl Iterator<Item = &[u8]> {
        split_at_pages(range).map(|part| match &self.0 {
            Representation::Flat(bytes) => &bytes[part],
            Representation::Paged(pages) => {
                &pages.page(part.start).unwrap_or(&ZEROS)[part.start % PAGE_BYTES..][..part.len()]
            }
        })
    }

    /// Overwrites the bytes that start at `offset`. Zeros allocate no page.
    pub fn write(&mut self, offset: usize, bytes: &[u8]) {
        let pages = match &mut self.0 {
            Representation::Flat(flat) => return flat[offset..][..bytes.len()].copy_from_slice(bytes),
            Representation::Paged(pages) => pages,
        };
        for part in split_at_pages(offset..offset + bytes.len()) {
            let source = &bytes[part.start - offset..part.end - offset];
            if pages.page(part.start).is_some() || *source != ZEROS[..source.len()] {
                pages.page_mut(part.start)[part.start % PAGE_BYTES..][..source.len()].copy_from_slice(source);
            }
        }
    }

    /// Returns a copy for a snapshot, which shares all pages and reserves no memory.
    pub fn share(&self) -> Self {
        Self(match &self.0 {
            Representation::Flat(bytes) => Representation::Flat(bytes.clone()),
            Representation::Paged(Pages { directories, len, .. }) => Representation::Paged(Pages {
                directories: directories.clone(),
                len: *len,
                reservation: Reservation::new(0),
            }),
        })
    }

    /// Returns a deep copy.
    pub fn duplicate(&self) -> Self {
        let mut copy = Self::zeroed(self.length());
        for (index, slice) in self.slices(0..self.length()).enumerate() {
            copy.write(index * PAGE_BYTES, slice);
        }
        copy
    }

    /// Frees about `budget` pages and deducts them from `budget`. Returns true if the rest is cheap to drop.
    /// Afterwards, the array may only be freed further or dropped.
    pub fn free_step(&mut self, budget: &mut usize) -> bool {
        let Representation::Paged(Pages { directories, .. }) = &mut self.0 else { return true };
        while *budget > 0 && directories.pop().is_some() {
            *budget = budget.saturating_sub(DIRECTORY_PAGES);
        }
        directories.is_empty()
    }

    /// Defragments the unshared pages near `offset`. Returns the offset at which to continue.
    pub fn relocate(&mut self, offset: usize) -> usize {
        match &mut self.0 {
            Representation::Flat(bytes) => bytes.relocate(),
            Representation::Paged(pages) => {
                let directory = pages.directories[offset / DIRECTORY_BYTES].as_mut().and_then(Arc::get_mut);
                directory
                    .into_iter()
                    .flatten()
                    .flatten()
                    .filter_map(Arc::get_mut)
                    .for_each(SlabBytes::relocate);
            }
        }
        self.length().min((offset + 1).next_multiple_of(DIRECTORY_BYTES))
    }
}

impl Pages {
    /// Returns the page that contains `offset`, if it has been allocated.
    #[inline]
    fn page(&self, offset: usize) -> Option<&[u8]> {
        let directory = self.directories[offset / DIRECTORY_BYTES].as_ref()?;
        Some(directory[offset / PAGE_BYTES % DIRECTORY_PAGES].as_ref()?)
    }

    /// Returns the page that contains `offset`, after allocating or copying it if necessary.
    #[inline]
    fn page_mut(&mut self, offset: usize) -> &mut [u8] {
        let directory = self.directories[offset / DIRECTORY_BYTES].get_or_insert_with(|| {
            self.reservation.release(directory_bytes());
            Arc::default()
        });
        let page = Arc::make_mut(directory)[offset / PAGE_BYTES % DIRECTORY_PAGES].get_or_insert_with(|| {
            let len = PAGE_BYTES.min(self.len - offset / PAGE_BYTES * PAGE_BYTES);
            self.reservation.release(page_bytes(len));
            Arc::new(SlabBytes::from_slice(&ZEROS[..len]))
        });
        if Arc::strong_count(page) > 1 {
            // Random writes during a snapshot copy thousands of pages per second, and each huge-page fault
            // would stall all clients.
            shared_slabs().prepare_regular_pages(page.len());
        }
        &mut Arc::make_mut(page)[..]
    }
}

impl Reservation {
    fn new(bytes: usize) -> Self {
        record_slab_bytes_change(0, bytes as u64);
        Self(bytes)
    }

    fn release(&mut self, bytes: usize) {
        let bytes = bytes.min(self.0);
        record_slab_bytes_change(bytes as u64, 0);
        self.0 -= bytes;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release(self.0);
    }
}

/// Splits `range` at page boundaries.
#[inline]
fn split_at_pages(mut range: Range<usize>) -> impl Iterator<Item = Range<usize>> {
    std::iter::from_fn(move || {
        let part = range.start..range.end.min((range.start + 1).next_multiple_of(PAGE_BYTES));
        range.start = part.end;
        (!part.is_empty()).then_some(part)
    })
}

/// Returns the memory usage of all directories and pages of an array of `len` bytes.
fn tree_bytes(len: usize) -> usize {
    let tail = Some(len % PAGE_BYTES).filter(|tail| *tail > 0);
    len.div_ceil(DIRECTORY_BYTES) * directory_bytes()
        + len / PAGE_BYTES * page_bytes(PAGE_BYTES)
        + tail.map_or(0, page_bytes)
}

fn directory_bytes() -> usize {
    chunk_bytes(ARC_HEADER_BYTES + size_of::<Directory>())
}

fn page_bytes(len: usize) -> usize {
    chunk_bytes(ARC_HEADER_BYTES + size_of::<SlabBytes>()) + SlabAllocator::usable_bytes(len)
}

#[cfg(test)]
mod tests {
    use pycluster_hashing::Rng;

    use super::*;
    use crate::heap_bytes;

    fn content(array: &PagedBytes) -> Vec<u8> {
        array.slices(0..array.length()).collect::<Vec<_>>().concat()
    }

    #[test]
    fn array_matches_a_vector_and_copies_keep_their_content() {
        let mut rng = Rng::from_seed(1);
        for len in [1, FLAT_BYTES_MAX, FLAT_BYTES_MAX + 1, DIRECTORY_BYTES, 2 * DIRECTORY_BYTES + 5_000] {
            let (mut array, mut model, mut copies) = (PagedBytes::zeroed(len), vec![0; len], Vec::new());
            for step in 0..200 {
                let (start, value) = (rng.next_below(len as u64) as usize, rng.next_below(3) as u8);
                let end = len.min(start + rng.next_below(10_000) as usize);
                assert_eq!(array.byte(start), model[start]);
                assert!(array.slices(start..end).collect::<Vec<_>>().concat() == model[start..end]);
                if step % 2 == 0 {
                    (*array.byte_mut(start), model[start]) = (value, value);
                } else {
                    model[start..end].fill(value);
                    array.write(start, &model[start..end]);
                }
                assert!(array.relocate(start) > start);
                if step % 40 == 0 {
                    copies.extend([(array.share(), model.clone()), (array.duplicate(), model.clone())]);
                }
            }
            assert!(content(&array) == model);
            while !array.free_step(&mut 1) {}
            assert!(copies.iter().all(|(copy, expected)| content(copy) == *expected));
        }
    }

    #[test]
    fn memory_is_counted_from_creation_and_shared_pages_count_once() {
        const LEN: usize = 4_000_000;
        let (before, expected) = (heap_bytes(), PagedBytes::memory_bytes_for(LEN) as u64);
        let is_using = |bytes: u64| heap_bytes().abs_diff(before + bytes) < 20_000;
        let mut array = PagedBytes::zeroed(LEN);
        assert!(is_using(expected));
        (0..LEN).step_by(PAGE_BYTES).for_each(|offset| *array.byte_mut(offset) = 1);
        let shared = array.share();
        *array.byte_mut(0) = 2;
        assert!(is_using(expected));
        drop((array, shared, PagedBytes::zeroed(LEN)));
        assert!(is_using(0));
    }
}
