//! Drains sparsely used slabs so that their memory can be returned to the OS.
//!
//! A round counts slabs by occupancy and selects the emptiest slabs, as many as the remaining slabs can
//! absorb. No new blocks are allocated in the selected slabs. Each block in those slabs is relocated by its
//! owner, and each slab is released as usual once it is empty. Slabs that still hold blocks at the end of the
//! round return to normal use. The round also releases resident memory that a slab's blocks have never reached.

use std::ptr::{self, NonNull};

use super::region::{REGION_BYTES, Slab, slab_of};
use super::size_classes::{SizeClass, SlabKind};
use super::slab::Slabs;

/// Number of occupancy buckets.
const OCCUPANCY_BUCKETS: usize = 16;
/// Regions processed per step.
const REGIONS_PER_STEP: usize = 4;
/// Maximum address range that a `SlabSet` covers, in regions (1 TiB).
const REGIONS_MAX: usize = 1 << 15;
/// The unused end of a slab is released if at least this much of it is resident.
const RELEASED_TAIL_BYTES_MIN: usize = 16 << 10;
/// [`DrainSelection::Compact`] applies to a class whose gaps add up to this fraction of a slab.
const COMPACTED_GAPS_DIVISOR: u64 = 8;
const WORD_BITS: usize = u64::BITS as usize;

/// Determines which slabs are drained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainSelection {
    /// The emptiest slabs, as many as the remaining slabs can absorb.
    Emptiest,
    /// One more slab of each class with many gaps. Its blocks fill the last gaps and the start of a new slab, whose
    /// end need not be resident. This moves more per byte, but frees up to a slab per class.
    Compact,
    /// Every slab with a free block, to move as many blocks as possible.
    All,
}

/// A bitmap of slabs, indexed by address. It covers little more than the mapped regions, so it fits in the
/// inner CPU caches.
#[derive(Default)]
struct SlabSet {
    first_region: usize,
    words: Vec<u64>,
}

impl SlabSet {
    const EMPTY: Self = Self { first_region: 0, words: Vec::new() };

    /// Returns the word index and bit mask for `address`, or `None` if it is outside the covered range.
    #[inline]
    fn bit_position<S: SlabKind>(&self, address: usize) -> Option<(usize, u64)> {
        let words_per_region = REGION_BYTES / S::SLAB_BYTES / WORD_BITS;
        let region = (address / REGION_BYTES).wrapping_sub(self.first_region);
        let slab = address % REGION_BYTES / S::SLAB_BYTES;
        let word = region.checked_mul(words_per_region)? + slab / WORD_BITS;
        (word < self.words.len()).then_some((word, 1 << (slab % WORD_BITS)))
    }

    #[inline]
    fn contains<S: SlabKind>(&self, address: usize) -> bool {
        self.bit_position::<S>(address).is_some_and(|(word, bit)| self.words[word] & bit != 0)
    }
}

/// Statistics of the partially filled slabs of one size class.
#[derive(Clone, Copy, Default)]
struct SizeClassStats {
    /// Number of slabs per occupancy bucket. After the selection, the number still to be drained.
    slabs: [u32; OCCUPANCY_BUCKETS],
    free_blocks: u64,
    /// The free blocks that lie between allocated ones, and are therefore resident.
    gaps: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Idle,
    Count,
    Select,
    Move,
    Restore,
}

/// The state of a drain round.
#[derive(Default)]
pub(super) struct Drain {
    stage: Stage,
    is_compact: bool,
    /// Index of the region at which the current stage resumes.
    region: usize,
    counts: Vec<SizeClassStats>,
    set: SlabSet,
    /// The resident memory that the current or last round has freed.
    pub reclaimed_bytes: u64,
}

impl Drain {
    pub(crate) const IDLE: Self = Self {
        stage: Stage::Idle,
        is_compact: false,
        region: 0,
        counts: Vec::new(),
        set: SlabSet::EMPTY,
        reclaimed_bytes: 0,
    };
}

/// Whether a slab is draining. Such a slab is in no list, and is marked by linking to itself.
#[inline]
fn is_draining(slab: &Slab) -> bool {
    ptr::eq(slab.next, slab)
}

impl<S: SlabKind> Slabs<S> {
    /// Starts a drain round.
    pub(crate) fn begin_drain(&mut self, selection: DrainSelection) {
        #[cfg(feature = "asan")]
        self.flush_quarantine();
        let numbers = || self.regions.iter().map(|region| region.address() / REGION_BYTES);
        let first_region = numbers().min().unwrap_or_default();
        let span = numbers().max().map_or(0, |last| last + 1 - first_region).min(REGIONS_MAX);
        let words = vec![0; span * (REGION_BYTES / S::SLAB_BYTES / WORD_BITS)];
        let stage = if selection == DrainSelection::All { Stage::Select } else { Stage::Count };
        let all = SizeClassStats { slabs: [u32::MAX; OCCUPANCY_BUCKETS], free_blocks: 0, gaps: 0 };
        let count = if selection == DrainSelection::All { all } else { SizeClassStats::default() };
        let counts = vec![count; S::CLASS_COUNT];
        let set = SlabSet { first_region, words };
        let is_compact = selection == DrainSelection::Compact;
        self.drain = Drain { stage, is_compact, region: 0, counts, set, reclaimed_bytes: 0 };
    }

    /// Continues selecting slabs to drain. Returns true when the selection is complete.
    pub(crate) fn drain_selection_step(&mut self) -> bool {
        match self.drain.stage {
            Stage::Count => {
                if !self.visit_next_regions(Self::record_slab_occupancy) {
                    self.compute_drain_quotas();
                    self.drain.stage = Stage::Select;
                }
                false
            }
            Stage::Select => {
                if !self.visit_next_regions(Self::select_slab) {
                    self.drain.stage = Stage::Move;
                }
                false
            }
            Stage::Idle | Stage::Move | Stage::Restore => true,
        }
    }

    /// Continues to restore normal use of the slabs that were not emptied. Returns true when the round is
    /// over.
    pub(crate) fn end_drain_step(&mut self) -> bool {
        match self.drain.stage {
            Stage::Idle => return true,
            Stage::Restore => {}
            _ => (self.drain.stage, self.drain.region) = (Stage::Restore, 0),
        }
        let more = self.visit_next_regions(Self::restore_slab);
        if !more {
            self.drain = Drain { reclaimed_bytes: self.drain.reclaimed_bytes, ..Drain::IDLE };
        }
        !more
    }

    /// Whether `block` is in a draining slab. Any address is allowed.
    #[inline]
    pub(crate) fn is_in_draining_slab(&self, block: NonNull<u8>) -> bool {
        self.drain.set.contains::<S>(block.as_ptr() as usize)
    }

    /// Copies a block to another slab, calls `update_pointers` with the new address, and frees the old block.
    /// Returns the block size.
    ///
    /// # Safety
    /// The requirements of [`Slabs::free`] apply, and `update_pointers` must update every pointer to the
    /// block.
    pub(crate) unsafe fn relocate(
        &mut self,
        block: NonNull<u8>,
        update_pointers: impl FnOnce(NonNull<u8>),
    ) -> usize {
        // SAFETY: `block` is a live block of these slabs, so its descriptor is valid and gives its size.
        // `new` is a distinct block of the same class. `update_pointers` redirects all pointers before the
        // old block is freed.
        unsafe {
            let class = usize::from(slab_of(block, S::SLAB_BYTES).as_ref().class);
            let size = usize::from(S::class(class).block_bytes);
            let new = self.allocate(size);
            new.copy_from_nonoverlapping(block, size);
            update_pointers(new);
            self.free(block, size);
            size
        }
    }

    /// Calls `visit` on the slabs of the next few regions. After the last region, resets the position and
    /// returns false.
    fn visit_next_regions(&mut self, visit: impl Fn(&mut Self, &mut Slab)) -> bool {
        for _ in 0..REGIONS_PER_STEP {
            let Some(region) = self.regions.get(self.drain.region) else {
                self.drain.region = 0;
                return false;
            };
            for slab in region.slabs() {
                // SAFETY: `Region::slabs` yields only initialised descriptors, and `&mut self` rules out
                // other references to them. `visit` modifies list neighbours only through raw pointers, and
                // those are different slabs.
                visit(self, unsafe { &mut *slab });
            }
            self.drain.region += 1;
        }
        true
    }

    fn record_slab_occupancy(&mut self, slab: &mut Slab) {
        if let Some((bucket, free)) = occupancy::<S>(slab) {
            let count = &mut self.drain.counts[usize::from(slab.class)];
            count.slabs[bucket] += 1;
            count.free_blocks += free;
            count.gaps += u64::from(slab.high_water - slab.live);
        }
    }

    fn compute_drain_quotas(&mut self) {
        for (class, count) in self.drain.counts.iter_mut().enumerate() {
            let blocks = u64::from(S::class(class).blocks);
            let is_compact = self.drain.is_compact && count.gaps * COMPACTED_GAPS_DIVISOR >= blocks;
            let mut quota =
                if is_compact { count.free_blocks.div_ceil(blocks) } else { count.free_blocks / blocks }
                    as u32;
            for slabs in &mut count.slabs {
                *slabs = quota.min(*slabs);
                quota -= *slabs;
            }
        }
    }

    fn select_slab(&mut self, slab: &mut Slab) {
        let Some((bucket, _)) = occupancy::<S>(slab) else { return };
        let quota = &mut self.drain.counts[usize::from(slab.class)].slabs[bucket];
        if *quota > 0
            && let Some((word, bit)) = self.drain.set.bit_position::<S>(slab.base as usize)
        {
            *quota -= 1;
            self.drain.set.words[word] |= bit;
            self.unlink_partial(slab);
            let itself = ptr::from_mut(slab);
            (slab.next, slab.previous) = (itself, itself);
        }
    }

    fn restore_slab(&mut self, slab: &mut Slab) {
        if is_draining(slab) {
            self.link_partial(slab);
        }
        let stride_bytes = usize::from(S::class(usize::from(slab.class)).block_bytes) + S::REDZONE_BYTES;
        let used_bytes = usize::from(slab.high_water) * stride_bytes;
        let resident_bytes = slab.resident_bytes();
        if slab.live > 0 && resident_bytes >= used_bytes + RELEASED_TAIL_BYTES_MIN {
            // SAFETY: the index names the slab's region, and no block after the high-water mark was ever allocated.
            unsafe { self.regions[slab.region_index()].release_tail(slab, used_bytes) };
            let released_bytes = (resident_bytes - slab.resident_bytes()) as u64;
            self.resident_bytes -= released_bytes;
            self.drain.reclaimed_bytes += released_bytes;
        }
    }

    /// Removes an emptied slab from the draining set. Returns false if it was not draining.
    pub(super) fn remove_from_drain_set(&mut self, slab: &Slab) -> bool {
        if !is_draining(slab) {
            return false;
        }
        if let Some((word, bit)) = self.drain.set.bit_position::<S>(slab.base as usize) {
            self.drain.set.words[word] &= !bit;
        }
        self.drain.reclaimed_bytes += slab.resident_bytes() as u64;
        true
    }
}

/// Returns a slab's occupancy bucket and number of free blocks, or `None` if it is empty, full or draining.
fn occupancy<S: SlabKind>(slab: &Slab) -> Option<(usize, u64)> {
    let SizeClass { blocks, .. } = S::class(usize::from(slab.class));
    let is_partial = slab.live > 0 && slab.live < blocks && !is_draining(slab);
    is_partial.then(|| {
        (usize::from(slab.live) * OCCUPANCY_BUCKETS / usize::from(blocks), u64::from(blocks - slab.live))
    })
}
