//! A hash table of slab-allocated records. It stores the fields of a large hash and the members of a large
//! set or sorted set.

use std::marker::PhantomData;
use std::ptr::NonNull;

use pycluster_hashing::Rng;
use pycluster_memory::SlabAllocator;

use crate::keyspace::table::Table;
use crate::keyspace::{Cell, KeyHasher, prefetch};

/// The memory layout of one kind of record.
///
/// # Safety
/// For every view, `write` must write at most `size` bytes. If a cell points to the written record and its
/// volatile flag equals `is_volatile`, then `read` on that cell must return an equal view with the same
/// `read_key` and `size`.
pub unsafe trait Record {
    /// The decoded form of a record. It borrows from the stored record after `read`, or from the caller's
    /// data for `write`.
    type View<'a>: Copy;

    /// Decodes the record that `cell` points to.
    ///
    /// # Safety
    /// `cell` must point to a live record of this kind that is not modified or freed during `'a`.
    unsafe fn read<'a>(cell: Cell) -> Self::View<'a>;

    /// Returns the lookup key of the record.
    fn read_key<'r>(view: &'r Self::View<'_>) -> &'r [u8];

    /// Returns the encoded size in bytes, which is at least 1.
    fn size(view: Self::View<'_>) -> usize;

    /// Returns true if the table should flag the record as volatile (having an expiry).
    fn is_volatile(_view: Self::View<'_>) -> bool {
        false
    }

    /// Encodes the record into `block`.
    ///
    /// # Safety
    /// `block` must be 8-byte aligned, valid for writes of `size(view)` bytes, and must not overlap the data
    /// that `view` borrows.
    unsafe fn write(view: Self::View<'_>, block: NonNull<u8>);
}

/// A hash table in which each record has its own slab block.
///
/// The table owns its records but not the allocator, and every method must be given the same allocator.
/// Dropping the table leaks the records unless [`free_step`](Self::free_step) has emptied the table first.
/// The cost of a modification does not depend on the size of the table.
pub struct RecordTable<R> {
    table: Table,
    hasher: KeyHasher,
    /// Total size of the records' blocks.
    record_bytes: usize,
    records: PhantomData<R>,
}

// SAFETY: the table exclusively owns the records that its cells point to, so they move to the other thread
// with it.
unsafe impl<R> Send for RecordTable<R> {}

impl<R: Record> RecordTable<R> {
    /// Creates an empty table.
    pub fn new(hasher: &KeyHasher) -> Self {
        Self { table: Table::EMPTY, hasher: hasher.clone(), record_bytes: 0, records: PhantomData }
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.table.len()
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of volatile records.
    #[inline]
    pub fn volatile_len(&self) -> usize {
        self.table.volatile_len()
    }

    /// Returns the memory usage in bytes, including the records. Takes about 100 us for 10 million records.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.table.memory_bytes() + self.record_bytes
    }

    /// Returns the hasher, for creating another table that will hold some of the same records.
    pub fn hasher(&self) -> &KeyHasher {
        &self.hasher
    }

    /// Returns the record for `key`.
    #[inline]
    pub fn find(&self, key: &[u8]) -> Option<R::View<'_>> {
        self.find_cell(key).map(|cell| self.view(cell))
    }

    /// Returns the cell for `key`, for callers that keep pointers to records. A record keeps its address
    /// until it is replaced, relocated or removed.
    #[inline]
    pub(crate) fn find_cell(&self, key: &[u8]) -> Option<Cell> {
        self.table.find(self.hasher.hash(key), key_matcher::<R>(key))
    }

    /// Returns true if the table has a record for `key`.
    #[inline]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.find_cell(key).is_some()
    }

    /// Inserts a record and returns its cell. The key must not be in the table yet.
    pub fn insert(&mut self, slabs: &mut SlabAllocator, new: R::View<'_>) -> Cell {
        self.insert_hashed(slabs, self.hasher.hash(R::read_key(&new)), new)
    }

    /// Inserts a record, or replaces the record with the same key. Returns true if the key is new.
    #[inline]
    pub fn put(&mut self, slabs: &mut SlabAllocator, new: R::View<'_>) -> bool {
        let hash = self.hasher.hash(R::read_key(&new));
        let record_bytes = &mut self.record_bytes;
        let replaced = self.table.update(hash, key_matcher::<R>(R::read_key(&new)), |cell| {
            // SAFETY: every cell of the table points to a live `R` record. The view is dropped before the
            // record is overwritten or freed.
            let old_size = R::size(unsafe { R::read(cell) });
            let (old_bytes, new_bytes) =
                (SlabAllocator::usable_bytes(old_size), SlabAllocator::usable_bytes(R::size(new)));
            let volatile = R::is_volatile(new);
            if old_bytes == new_bytes {
                // SAFETY: the old and new records have the same size class, so the aligned slab block is
                // large enough. `new` cannot borrow from the block, because the table is borrowed mutably.
                unsafe { R::write(new, cell.pointer()) };
                return cell.with_volatile(volatile);
            }
            *record_bytes = *record_bytes - old_bytes + new_bytes;
            let block = write_record::<R>(slabs, new);
            // SAFETY: the old block was allocated from `slabs` for a record of `old_size`. The cell is
            // redirected to the new block, so the table does not use the old block again.
            unsafe { slabs.free(cell.pointer(), old_size) };
            cell.with_pointer(block).with_volatile(volatile)
        });
        if replaced.is_none() {
            self.insert_hashed(slabs, hash, new);
        }
        replaced.is_none()
    }

    /// Applies `change` to the record for `key` and stores the result. `change` must not alter the key.
    /// Returns false if there is no such record.
    pub fn modify(
        &mut self,
        slabs: &mut SlabAllocator,
        key: &[u8],
        change: impl FnOnce(&mut R::View<'_>),
    ) -> bool {
        let record_bytes = &mut self.record_bytes;
        let changed = self.table.update(self.hasher.hash(key), key_matcher::<R>(key), |cell| {
            // SAFETY: every cell of the table points to a live `R` record. `old` and `new` are last used
            // before the old block is freed.
            let old = unsafe { R::read(cell) };
            let old_size = R::size(old);
            let mut new = old;
            change(&mut new);
            debug_assert!(R::read_key(&new) == key);
            *record_bytes += SlabAllocator::usable_bytes(R::size(new));
            *record_bytes -= SlabAllocator::usable_bytes(old_size);
            let volatile = R::is_volatile(new);
            let block = write_record::<R>(slabs, new);
            // SAFETY: the old block was allocated from `slabs` for a record of `old_size`, and its data has
            // been copied. The cell is redirected to the new block, so the table does not use the old block
            // again.
            unsafe { slabs.free(cell.pointer(), old_size) };
            cell.with_pointer(block).with_volatile(volatile)
        });
        changed.is_some()
    }

    /// Inserts a record unless its key is already present. Returns true if it was inserted.
    #[inline]
    pub fn insert_if_missing(&mut self, slabs: &mut SlabAllocator, new: R::View<'_>) -> bool {
        let hash = self.hasher.hash(R::read_key(&new));
        let missing = self.table.find(hash, key_matcher::<R>(R::read_key(&new))).is_none();
        if missing {
            self.insert_hashed(slabs, hash, new);
        }
        missing
    }

    fn insert_hashed(&mut self, slabs: &mut SlabAllocator, hash: u64, new: R::View<'_>) -> Cell {
        let block = write_record::<R>(slabs, new);
        self.record_bytes += SlabAllocator::usable_bytes(R::size(new));
        let cell = Cell::new(hash, block, R::is_volatile(new));
        let hasher = &self.hasher;
        // SAFETY: the table only passes its own cells to the rehash callback, and they all point to live `R`
        // records.
        self.table.insert(slabs, hash, cell, |cell| hasher.hash(R::read_key(&unsafe { R::read(cell) })));
        cell
    }

    /// Removes the record for `key`. Returns false if there is none.
    pub fn remove(&mut self, slabs: &mut SlabAllocator, key: &[u8]) -> bool {
        self.remove_with(slabs, key, |_| ()).is_some()
    }

    /// Removes the record for `key`, passing it to `inspect` before it is freed. Returns `None` if there is
    /// no such record.
    pub fn remove_with<T>(
        &mut self,
        slabs: &mut SlabAllocator,
        key: &[u8],
        inspect: impl FnOnce(R::View<'_>) -> T,
    ) -> Option<T> {
        let cell = self.table.remove(slabs, self.hasher.hash(key), key_matcher::<R>(key))?;
        // SAFETY: the cell was just removed from the table, and its record stays live until `free_record`
        // below. The view cannot escape the callback.
        let result = inspect(unsafe { R::read(cell) });
        self.free_record(slabs, cell);
        Some(result)
    }

    /// Frees up to `budget` records. Returns true when the table is empty. The table remains usable between
    /// steps.
    pub fn free_step(&mut self, slabs: &mut SlabAllocator, budget: usize) -> bool {
        for _ in 0..budget {
            let Some(cell) = self.table.pop(slabs) else { break };
            self.free_record(slabs, cell);
        }
        self.is_empty()
    }

    /// Moves the next batch of records out of slabs that are being drained, starting at the cursor `cursor`
    /// (0 for the first call). Calls `on_moved` with each new address while the old address is still valid.
    /// Returns the next cursor, or `None` after the last record.
    pub(crate) fn relocate(
        &mut self,
        slabs: &mut SlabAllocator,
        cursor: u64,
        mut on_moved: impl FnMut(NonNull<u8>),
    ) -> Option<u64> {
        self.table.relocate(slabs, cursor, &mut |slabs, cell| {
            let mut new = cell;
            // SAFETY: the record is a live block of `slabs`. The only pointers to it are the cell, which is
            // updated here, and the pointers that the caller updates in `on_moved`.
            unsafe {
                slabs.relocate(cell.pointer(), |block| {
                    on_moved(block);
                    new = cell.with_pointer(block);
                });
            }
            new
        })
    }

    /// Returns a deep copy.
    pub fn duplicate(&self, slabs: &mut SlabAllocator) -> Self {
        let mut copy = Self::new(&self.hasher);
        for record in self.iter() {
            copy.insert(slabs, record);
        }
        copy
    }

    /// Iterates over all records in an unspecified order.
    pub fn iter(&self) -> Records<'_, R> {
        Records { table: self, next: Some(0), batch: Vec::new().into_iter() }
    }

    /// Returns the record at `rank` in table order. Requires `rank < len()`. A uniformly random rank gives a
    /// uniformly random record.
    pub fn nth(&self, rank: usize) -> Option<R::View<'_>> {
        self.table.nth(rank).map(|cell| self.view(cell))
    }

    /// Returns a uniformly random record, or `None` if the table is empty.
    pub fn random(&self, rng: &mut Rng) -> Option<R::View<'_>> {
        self.nth(rng.next_below(self.len() as u64) as usize)
    }

    /// Runs one SCAN step: visits about `count` records starting at `cursor`. Returns the next cursor, or 0
    /// when the scan is complete.
    ///
    /// A record that is present for the entire scan is visited at least once, regardless of other
    /// modifications, and also if the scan continues in another table with the same hasher. A cursor has 16 bits.
    pub fn scan<'a>(&'a self, cursor: u64, count: usize, mut visit: impl FnMut(R::View<'a>)) -> u64 {
        let rehash = |cell: Cell| self.hasher.hash(R::read_key(&self.view(cell)));
        let next = self
            .table
            .scan_by_hash(cursor as u16, &mut count.max(1), &rehash, &mut |cell| visit(self.view(cell)));
        next.map_or(0, u64::from)
    }

    /// Runs one scan step in table order, and prefetches a batch of records so that their cache misses
    /// overlap. Each record is visited exactly once if the table is not modified.
    pub(crate) fn scan_batch<'a>(&'a self, cursor: u64, visit: impl FnMut(R::View<'a>)) -> u64 {
        let (cells, next) = self.next_cells(cursor);
        cells.into_iter().map(|cell| self.view(cell)).for_each(visit);
        next.unwrap_or(0)
    }

    /// Collects the next batch of cells and prefetches their records. Returns the cells and the next cursor.
    fn next_cells(&self, cursor: u64) -> (Vec<Cell>, Option<u64>) {
        let mut cells = Vec::with_capacity(BATCH_RECORDS);
        let mut count = (BATCH_BYTES * self.len() / self.record_bytes.max(1)).clamp(1, BATCH_RECORDS);
        let next = self.table.scan(cursor, &mut count, &mut |cell: Cell| {
            prefetch(cell.pointer().as_ptr());
            cells.push(cell);
        });
        (cells, next)
    }

    /// Runs one scan step in table order that visits only volatile records.
    pub fn scan_volatile<'a>(&'a self, cursor: u64, count: usize, mut visit: impl FnMut(R::View<'a>)) -> u64 {
        self.table.scan_volatile(cursor, &mut count.max(1), &mut |cell| visit(self.view(cell))).unwrap_or(0)
    }

    #[inline]
    fn view(&self, cell: Cell) -> R::View<'_> {
        // SAFETY: callers only pass cells of this table, which point to live `R` records. The view borrows
        // `self`, so the record cannot be modified or freed meanwhile.
        unsafe { R::read(cell) }
    }

    fn free_record(&mut self, slabs: &mut SlabAllocator, cell: Cell) {
        // SAFETY: the cell was just removed from the table, and its record has not been freed yet.
        let size = R::size(unsafe { R::read(cell) });
        self.record_bytes -= SlabAllocator::usable_bytes(size);
        // SAFETY: the block was allocated from `slabs` in the size class of `size`, and the table no longer
        // points to it.
        unsafe { slabs.free(cell.pointer(), size) };
    }
}

/// Returns a predicate that tests whether a cell's record has this key.
#[inline]
fn key_matcher<R: Record>(key: &[u8]) -> impl FnMut(Cell) -> bool {
    // SAFETY: the predicate is only passed to the table of a `RecordTable<R>`, whose cells all point to live
    // `R` records.
    move |cell| R::read_key(&unsafe { R::read(cell) }) == key
}

fn write_record<R: Record>(slabs: &mut SlabAllocator, new: R::View<'_>) -> NonNull<u8> {
    let block = slabs.allocate(R::size(new));
    // SAFETY: the block was just allocated with `R::size(new)` bytes, so it is large enough, 8-byte aligned
    // and disjoint from `new`.
    unsafe { R::write(new, block) };
    block
}

/// Number of records that are prefetched together during iteration.
const BATCH_RECORDS: usize = 32;
/// A batch has fewer records if that many of the average size would exceed this.
const BATCH_BYTES: usize = 256 << 10;

/// Iterator over the records of a table.
pub struct Records<'a, R> {
    table: &'a RecordTable<R>,
    /// The cursor of the next batch.
    next: Option<u64>,
    batch: std::vec::IntoIter<Cell>,
}

impl<'a, R: Record> Iterator for Records<'a, R> {
    type Item = R::View<'a>;

    #[inline]
    fn next(&mut self) -> Option<R::View<'a>> {
        loop {
            if let Some(cell) = self.batch.next() {
                return Some(self.table.view(cell));
            }
            let (cells, next) = self.table.next_cells(self.next?);
            self.next = next;
            self.batch = cells.into_iter();
        }
    }
}
