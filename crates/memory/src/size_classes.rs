//! Size classes of the slab allocator.
//!
//! Each class is the largest multiple of the step size for which a given number of blocks fits in a slab. The
//! space left at the end of a slab is thus spread over its blocks, and a request wastes at most the gap to
//! the next class.
//!
//! Small blocks use small slabs, with a class for every multiple of 8 bytes up to about 720. Medium blocks,
//! up to 32 KiB, use larger slabs because few would fit in a small one. Even larger slabs would need more
//! classes, and every class that has been used keeps one partly empty slab.

use std::ops::IndexMut;
use std::ptr;

use super::region::Slab;

/// The largest request that is served from small slabs.
pub(crate) const SMALL_BYTES_MAX: usize = 2 << 10;
/// The largest request that is served from any slabs.
pub(crate) const MEDIUM_BYTES_MAX: usize = 32 << 10;

/// A size class: the block size and the number of blocks per slab.
#[derive(Clone, Copy)]
pub(crate) struct SizeClass {
    pub block_bytes: u16,
    pub blocks: u16,
}

/// A slab size and the size classes that it serves.
pub(crate) trait SlabKind {
    /// Size and alignment of a slab.
    const SLAB_BYTES: usize;
    /// Block sizes, and block offsets within a slab, are multiples of this.
    const GRANULARITY_BYTES: usize;
    /// The poisoned gap after each block, in which AddressSanitizer detects an overrun.
    const REDZONE_BYTES: usize = if cfg!(feature = "asan") { Self::GRANULARITY_BYTES } else { 0 };
    /// An array with one slab list per class.
    type Lists: IndexMut<usize, Output = *mut Slab>;
    const EMPTY_LISTS: Self::Lists;
    /// Number of classes.
    const CLASS_COUNT: usize;

    /// Returns the smallest class that fits `size`, which must be in the range that this slab size serves.
    fn class_of(size: usize) -> usize;

    /// Returns the class with this index.
    fn class(number: usize) -> SizeClass;
}

/// Blocks of up to [`SMALL_BYTES_MAX`].
pub(crate) struct SmallSlabs;
/// Larger blocks of up to [`MEDIUM_BYTES_MAX`].
pub(crate) struct MediumSlabs;

impl SlabKind for SmallSlabs {
    const SLAB_BYTES: usize = 64 << 10;
    const GRANULARITY_BYTES: usize = 8;
    type Lists = [*mut Slab; SMALL_CLASS_COUNT];
    const EMPTY_LISTS: Self::Lists = [ptr::null_mut(); SMALL_CLASS_COUNT];
    const CLASS_COUNT: usize = SMALL_CLASS_COUNT;

    #[inline]
    fn class_of(size: usize) -> usize {
        usize::from(SMALL_BY_SIZE[size.div_ceil(Self::GRANULARITY_BYTES)])
    }

    #[inline]
    fn class(number: usize) -> SizeClass {
        SMALL_CLASSES[number]
    }
}

impl SlabKind for MediumSlabs {
    const SLAB_BYTES: usize = 256 << 10;
    const GRANULARITY_BYTES: usize = 64;
    type Lists = [*mut Slab; MEDIUM_CLASS_COUNT];
    const EMPTY_LISTS: Self::Lists = [ptr::null_mut(); MEDIUM_CLASS_COUNT];
    const CLASS_COUNT: usize = MEDIUM_CLASS_COUNT;

    #[inline]
    fn class_of(size: usize) -> usize {
        usize::from(MEDIUM_BY_SIZE[size.div_ceil(Self::GRANULARITY_BYTES)])
    }

    #[inline]
    fn class(number: usize) -> SizeClass {
        MEDIUM_CLASSES[number]
    }
}

const SMALL_CLASS_COUNT: usize = count_classes::<SmallSlabs>(0, SMALL_BYTES_MAX);
const MEDIUM_CLASS_COUNT: usize = count_classes::<MediumSlabs>(SMALL_BYTES_MAX, MEDIUM_BYTES_MAX);
static SMALL_CLASSES: [SizeClass; SMALL_CLASS_COUNT] = build_classes::<SmallSlabs, SMALL_CLASS_COUNT>(0);
static MEDIUM_CLASSES: [SizeClass; MEDIUM_CLASS_COUNT] =
    build_classes::<MediumSlabs, MEDIUM_CLASS_COUNT>(SMALL_BYTES_MAX);
static SMALL_BY_SIZE: [u8; SMALL_BYTES_MAX / SmallSlabs::GRANULARITY_BYTES + 1] =
    build_class_lookup::<SmallSlabs, _>(&SMALL_CLASSES);
static MEDIUM_BY_SIZE: [u8; MEDIUM_BYTES_MAX / MediumSlabs::GRANULARITY_BYTES + 1] =
    build_class_lookup::<MediumSlabs, _>(&MEDIUM_CLASSES);

const fn class_bytes<S: SlabKind>(size: usize) -> usize {
    let blocks = S::SLAB_BYTES / size;
    S::SLAB_BYTES / blocks / S::GRANULARITY_BYTES * S::GRANULARITY_BYTES
}

/// Returns the number of classes for sizes greater than `above` and at most `size_max`.
const fn count_classes<S: SlabKind>(above: usize, size_max: usize) -> usize {
    let mut count = 0;
    let mut size = above + S::GRANULARITY_BYTES;
    while size <= size_max {
        count += 1;
        size = class_bytes::<S>(size) + S::GRANULARITY_BYTES;
    }
    count
}

/// Returns the first `COUNT` classes for sizes greater than `above`, smallest first.
const fn build_classes<S: SlabKind, const COUNT: usize>(above: usize) -> [SizeClass; COUNT] {
    let mut classes = [SizeClass { block_bytes: 0, blocks: 0 }; COUNT];
    let mut class = 0;
    let mut size = above + S::GRANULARITY_BYTES;
    while class < COUNT {
        let bytes = class_bytes::<S>(size);
        let blocks = S::SLAB_BYTES / (bytes + S::REDZONE_BYTES);
        classes[class] = SizeClass { block_bytes: bytes as u16, blocks: blocks as u16 };
        size = bytes + S::GRANULARITY_BYTES;
        class += 1;
    }
    classes
}

/// Builds the lookup table from a size in steps to the smallest class that fits it.
const fn build_class_lookup<S: SlabKind, const STEPS: usize>(classes: &[SizeClass]) -> [u8; STEPS] {
    assert!(classes.len() <= 256);
    let mut table = [0u8; STEPS];
    let mut class = 0;
    let mut step = 1;
    while step < STEPS {
        if step * S::GRANULARITY_BYTES > classes[class].block_bytes as usize {
            class += 1;
        }
        table[step] = class as u8;
        step += 1;
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_smallest_fitting_class<S: SlabKind>(sizes: std::ops::RangeInclusive<usize>) {
        let first = *sizes.start();
        for size in sizes {
            let class = S::class_of(size);
            assert!(usize::from(S::class(class).block_bytes) >= size, "size {size}");
            let below = (size > first && class > 0).then(|| S::class(class - 1).block_bytes);
            assert!(below.is_none_or(|bytes| usize::from(bytes) < size), "size {size}");
        }
    }

    #[test]
    fn every_size_maps_to_the_smallest_fitting_class() {
        assert_smallest_fitting_class::<SmallSlabs>(1..=SMALL_BYTES_MAX);
        assert_smallest_fitting_class::<MediumSlabs>(SMALL_BYTES_MAX + 1..=MEDIUM_BYTES_MAX);
    }

    #[test]
    #[cfg(not(feature = "asan"))]
    fn every_class_wastes_less_than_a_thirtieth_of_its_slab() {
        let small = SMALL_CLASSES.iter().map(|class| (class, SmallSlabs::SLAB_BYTES));
        for (class, slab_bytes) in
            small.chain(MEDIUM_CLASSES.iter().map(|class| (class, MediumSlabs::SLAB_BYTES)))
        {
            let used = usize::from(class.block_bytes) * usize::from(class.blocks);
            assert!(used <= slab_bytes && slab_bytes - used < slab_bytes / 30, "{}", class.block_bytes);
        }
    }
}
