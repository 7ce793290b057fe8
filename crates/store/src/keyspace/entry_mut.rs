//! Owned entries (`EntryBox`) and in-place modification of entries (`EntryMut`).

use std::ptr::NonNull;
use std::sync::Arc;

use pycluster_memory::{SlabAllocator, relocate_vec};

use super::entry::{EntryRef, Layout, item_offset};
use super::entry_builder::EntryBuilder;
use super::header::{Encoding, Epoch, HEADER_BYTES, Header};
use super::item::Item;
use super::store::Store;
use super::value::{NewValue, Splice};
use crate::collections::Object;

/// An owned entry that is not in a table. Dropping it leaks the entry, so insert it into a table or call
/// [`EntryBox::dispose`].
#[must_use]
pub(super) struct EntryBox(NonNull<u8>);

impl EntryBox {
    /// Allocates and writes a new entry.
    #[inline]
    pub(super) fn build(store: &mut Store, builder: EntryBuilder<'_>) -> EntryBox {
        let block = store.slabs.allocate(builder.size());
        // SAFETY: the block was just allocated with `builder.size()` bytes and is 8-byte aligned. Being new,
        // it cannot overlap the key or value that `builder` borrows.
        unsafe { EntryBox::write(store, builder, block) }
    }

    /// Writes an entry into `block`.
    ///
    /// # Safety
    /// As for [`EntryBuilder::write`]. The block must come from `store.slabs` and hold no live entry.
    #[inline(always)]
    unsafe fn write(store: &mut Store, builder: EntryBuilder<'_>, block: NonNull<u8>) -> EntryBox {
        let is_compressed = builder.is_compressed();
        // SAFETY: the caller guarantees that the block is aligned, large enough and disjoint from the builder's data.
        unsafe { builder.write(block, store.epoch) };
        let entry = EntryBox(block);
        if is_compressed {
            store.codec.add(entry.get());
        }
        entry
    }

    /// Takes ownership of the entry that a cell points to.
    ///
    /// # Safety
    /// `pointer` must point to a live entry. The cell must not be dereferenced again unless the entry is
    /// stored back into it.
    #[inline]
    pub(crate) unsafe fn from_pointer(pointer: NonNull<u8>) -> Self {
        Self(pointer)
    }

    /// Gives up ownership and returns the pointer, to be stored in a cell.
    #[inline]
    pub(crate) fn into_pointer(self) -> NonNull<u8> {
        self.0
    }

    #[inline]
    pub(super) fn get(&self) -> EntryRef<'_> {
        // SAFETY: `self` owns a live entry, and the result borrows `self`, so the entry is not replaced or
        // freed while the result is in use.
        unsafe { EntryRef::from_pointer(self.0) }
    }

    /// Frees the entry and its value, after writing the entry to the snapshot in progress if necessary. `db`
    /// is the number of the entry's database in that snapshot.
    #[inline]
    pub(super) fn dispose(self, store: &mut Store, db: usize) {
        if store.is_snapshotted(self.get()) {
            self.free(store);
        } else {
            store.snapshot_and_free(self, db);
        }
    }

    /// Frees the entry and its value without notifying the snapshot.
    #[inline]
    pub(super) fn free(self, store: &mut Store) {
        self.drop_value(store);
        self.free_block(store);
    }

    /// Writes the entry to the snapshot in progress, if necessary, before it is modified or moved. `db` is as
    /// for [`EntryBox::dispose`].
    #[inline]
    pub(crate) fn copy_on_write(&mut self, store: &mut Store, db: usize) {
        // SAFETY: `self` owns a live entry, and `&mut self` rules out other references to it.
        unsafe { EntryMut::from_pointer(self.0) }.copy_on_write(store, db);
    }

    /// Clears the CAS token of a value that moves to another database.
    pub(crate) fn clear_cas(&mut self) {
        if self.get().header().has_item() {
            let item = self.get().memcached_item().without_cas();
            // SAFETY: `self` owns a live entry, and `&mut self` rules out other references to it.
            unsafe { EntryMut::from_pointer(self.0) }.set_item(item);
        }
    }

    #[inline]
    fn free_block(self, store: &mut Store) {
        let size = self.get().layout().size();
        // SAFETY: the block came from `store.slabs`, and in-place changes never alter an entry's size class,
        // so `size` maps to the class that was allocated. `self` is consumed, so the block is not used again.
        unsafe { store.slabs.free(self.0, size) };
    }

    /// Replaces the entry with `builder` and frees the old value. The block is reused if the size class is
    /// the same and no snapshot needs the old entry; otherwise the address changes.
    #[inline]
    pub(crate) fn overwrite(self, store: &mut Store, db: usize, builder: EntryBuilder<'_>) -> EntryBox {
        if SlabAllocator::usable_bytes(self.get().layout().size())
            != SlabAllocator::usable_bytes(builder.size())
            || !store.is_snapshotted(self.get())
        {
            let new = EntryBox::build(store, builder);
            self.dispose(store, db);
            return new;
        }
        self.drop_value(store);
        // SAFETY: the new entry has the same size class, so it fits in this aligned block. `builder` cannot
        // borrow from this entry, because `self` was moved into this call.
        unsafe { EntryBox::write(store, builder, self.0) }
    }

    /// Returns a reallocated entry that stores the same string as `value`. The entry keeps its epoch, because a
    /// snapshot writes the same bytes for it.
    pub(super) fn with_encoding(self, store: &mut Store, value: NewValue<'_>) -> EntryBox {
        let (entry, header) = (self.get(), self.get().header());
        let builder = EntryBuilder::new(entry.key(), value, entry.expiry_ms(), header.access_bits())
            .with_item(entry.memcached_item())
            .with_raw(header.is_raw());
        let new = EntryBox::build(store, builder).with_fetched(header.is_fetched());
        // SAFETY: `new` owns a live entry that was just built, so no other reference to it exists.
        unsafe { EntryMut::from_pointer(new.0) }.set_epoch(header.epoch());
        self.free(store);
        new
    }

    /// Returns the entry with a different expiry. The address may change.
    pub(crate) fn with_expiry(mut self, store: &mut Store, db: usize, expiry_ms: Option<i64>) -> EntryBox {
        self.copy_on_write(store, db);
        let entry = self.get();
        if let (Some(expiry_ms), true) = (expiry_ms, entry.header().has_expiry()) {
            // SAFETY: the expiry flag is set, so an aligned `i64` follows the header. `self` owns the entry,
            // so the access is exclusive.
            unsafe { self.0.add(HEADER_BYTES).cast::<i64>().write(expiry_ms) };
            return self;
        }
        let is_fetched = entry.is_fetched();
        let object = self.take_object();
        let new = EntryBox::build(store, EntryBuilder::from_entry(entry, object, entry.key(), expiry_ms));
        self.dispose_without_object(store);
        new.with_fetched(is_fetched)
    }

    /// Returns the entry with different memcached metadata. The address may change.
    pub(crate) fn with_item(mut self, store: &mut Store, db: usize, item: Item) -> EntryBox {
        self.copy_on_write(store, db);
        let entry = self.get();
        if entry.header().has_item() {
            // SAFETY: `self` owns a live entry. `entry` is the only other reference to it and is not used
            // again on this path.
            unsafe { EntryMut::from_pointer(self.0) }.set_item(item);
            return self;
        }
        if item.is_default() {
            return self;
        }
        let is_fetched = entry.is_fetched();
        let object = self.take_object();
        let builder = EntryBuilder::from_entry(entry, object, entry.key(), entry.expiry_ms()).with_item(item);
        let new = EntryBox::build(store, builder);
        self.dispose_without_object(store);
        new.with_fetched(is_fetched)
    }

    /// Sets the fetched flag if `is_fetched` is true.
    fn with_fetched(self, is_fetched: bool) -> Self {
        if is_fetched {
            // SAFETY: `self` owns a live entry and was passed by value, so no other reference to it exists.
            unsafe { EntryMut::from_pointer(self.0) }.set_fetched();
        }
        self
    }

    /// Returns an entry with the same value and TTL under another key.
    pub(super) fn with_key(mut self, store: &mut Store, db: usize, key: &[u8]) -> EntryBox {
        self.copy_on_write(store, db);
        let entry = self.get();
        let object = self.take_object();
        // The CAS token is valid only for the old key.
        let item = entry.memcached_item().without_cas();
        let builder = EntryBuilder::from_entry(entry, object, key, entry.expiry_ms()).with_item(item);
        let new = EntryBox::build(store, builder);
        self.dispose_without_object(store);
        new
    }

    /// Returns a reallocated entry with `splice` applied to its packed value. The entry must already have
    /// been written to any snapshot in progress.
    pub(crate) fn with_splice(self, store: &mut Store, splice: Splice<'_>) -> EntryBox {
        let entry = self.get();
        let Layout { value_start, value_bytes, .. } = entry.layout();
        let Splice { at, remove, insert } = splice;
        debug_assert!(entry.header().encoding() == Encoding::Bytes && at + remove <= value_bytes);
        debug_assert!(store.is_snapshotted(entry));
        let length = value_bytes - remove + splice.inserted_bytes();
        let header = entry.header().with_value_length(packed_length_to_u16(length));
        let block = store.slabs.allocate(value_start + length);
        // SAFETY: the new block has `value_start + length` bytes, which is exactly the prefix up to `at`, the
        // inserted pieces and the old tail. `at + remove` is within the old value. The block is newly
        // allocated, so it overlaps neither the old entry nor the pieces.
        unsafe {
            block.copy_from_nonoverlapping(self.0, value_start + at);
            block.cast::<Header>().write(header);
            let mut to = block.add(value_start + at);
            for piece in insert {
                to.copy_from_nonoverlapping(NonNull::from(*piece).cast(), piece.len());
                to = to.add(piece.len());
            }
            to.copy_from_nonoverlapping(self.0.add(value_start + at + remove), value_bytes - at - remove);
        }
        self.free_block(store);
        EntryBox(block)
    }

    /// Drops the entry's reference to a large string or a dictionary, or frees its object.
    #[inline]
    fn drop_value(&self, store: &mut Store) {
        match self.get().header().encoding() {
            Encoding::Bytes | Encoding::ShortInt | Encoding::Int => {}
            Encoding::Compressed => store.codec.remove(self.get()),
            Encoding::Large => {
                let Layout { value_start, .. } = self.get().layout();
                // SAFETY: the encoding is `Large`, so an initialised, aligned `Arc` is at `value_start`.
                // Every caller frees or overwrites the entry next, so the `Arc` is dropped only once.
                unsafe { self.0.add(value_start).cast::<Arc<Vec<u8>>>().drop_in_place() };
            }
            Encoding::Object => {
                if let Some(object) = self.take_object() {
                    store.dispose(object);
                }
            }
        }
    }

    /// Moves the object out of the entry. The caller must then free or overwrite the entry without using or
    /// dropping its object again.
    fn take_object(&self) -> Option<Box<Object>> {
        if self.get().header().encoding() != Encoding::Object {
            return None;
        }
        let Layout { value_start, .. } = self.get().layout();
        // SAFETY: the encoding is `Object`, so an initialised, aligned `Box` is at `value_start`. Callers
        // never use or drop the copy left in the entry, so the result is the sole owner.
        Some(unsafe { self.0.add(value_start).cast::<Box<Object>>().read() })
    }

    /// Frees an entry whose object, if it had one, was moved out by `take_object`.
    fn dispose_without_object(self, store: &mut Store) {
        if self.get().header().encoding() != Encoding::Object {
            self.drop_value(store);
        }
        self.free_block(store);
    }
}

fn packed_length_to_u16(length: usize) -> u16 {
    u16::try_from(length).expect("packed values are converted to objects well below 64 KiB")
}

/// A mutable reference to an entry, for changes that keep its size class.
pub struct EntryMut<'a>(EntryRef<'a>, NonNull<u8>);

impl<'a> EntryMut<'a> {
    /// # Safety
    /// `pointer` must point to a live entry, and no other reference to it may be used during `'a`.
    #[inline]
    pub(super) unsafe fn from_pointer(pointer: NonNull<u8>) -> Self {
        // SAFETY: the caller guarantees exclusive access to a live entry for `'a`. Methods that modify it
        // take `&mut self`, so they cannot run while a reference from `get` is in use.
        Self(unsafe { EntryRef::from_pointer(pointer) }, pointer)
    }

    /// Returns a shared reference to the entry.
    #[inline]
    pub fn get(&self) -> EntryRef<'_> {
        self.0
    }

    /// Converts this into a shared reference with the same lifetime.
    #[inline]
    pub(crate) fn into_ref(self) -> EntryRef<'a> {
        self.0
    }

    /// Writes the entry to the snapshot in progress, if necessary, before it is modified. `db` is the number
    /// of the entry's database in that snapshot.
    #[inline]
    pub(super) fn copy_on_write(&mut self, store: &mut Store, db: usize) {
        if !store.is_snapshotted(self.0) {
            store.copy_on_write(self, db);
        }
    }

    /// Sets the entry's snapshot epoch.
    #[inline]
    pub(super) fn set_epoch(&mut self, epoch: Epoch) {
        self.set_header(self.0.header().with_epoch(epoch));
    }

    #[inline]
    fn set_header(&mut self, header: Header) {
        // SAFETY: every entry is 8-byte aligned and starts with a header, and `self` has exclusive access to
        // this live entry.
        unsafe { self.1.cast::<Header>().write(header) };
    }

    /// Sets the 24 access bits.
    #[inline]
    pub fn set_access_bits(&mut self, access: u32) {
        // Skip the write if nothing changes, to avoid dirtying the cache line.
        if self.0.access_bits() != access {
            self.set_header(self.0.header().with_access(access));
        }
    }

    /// Marks the value as fetched by a memcached client.
    #[inline]
    pub(crate) fn set_fetched(&mut self) {
        if !self.0.is_fetched() {
            self.set_header(self.0.header().with_fetched_flag());
        }
    }

    /// Replaces the memcached metadata. Does nothing if the entry has no space for it.
    fn set_item(&mut self, item: Item) {
        let header = self.0.header();
        if header.has_item() {
            // SAFETY: the item flag is set, so the entry has an `Item` at `item_offset`, which is a multiple
            // of 8. `self` has exclusive access.
            unsafe { self.1.add(item_offset(header)).cast::<Item>().write(item) };
        }
    }

    /// Clears the CAS token and item state because the value is changing, so that a later CAS fails.
    #[inline]
    pub(super) fn clear_cas(&mut self) {
        if self.0.header().has_item() {
            self.set_item(self.0.memcached_item().flags_only());
        }
    }

    /// Replaces an integer in place. Returns false if the value is not an integer, or if the new integer
    /// needs a different encoding.
    #[inline]
    pub(crate) fn set_int(&mut self, value: i64) -> bool {
        self.clear_cas();
        let header = self.0.header();
        match (header.encoding(), u16::try_from(value)) {
            (Encoding::ShortInt, Ok(short)) => self.set_header(header.with_value_length(short)),
            (Encoding::Int, _) => {
                let Layout { value_start, .. } = self.0.layout();
                // SAFETY: the encoding is `Int`, so the entry has 8 bytes at `value_start`. The write is
                // unaligned, and `self` has exclusive access.
                unsafe { self.1.add(value_start).cast::<i64>().write_unaligned(value) };
            }
            _ => return false,
        }
        true
    }

    /// Resizes an inline string in place, zero-padding it, and marks it as raw. Returns the value, or `None`
    /// if it is not inline or the new length needs a different size class.
    pub(crate) fn resize_value(&mut self, length: usize) -> Option<&mut [u8]> {
        self.clear_cas();
        let header = self.0.header();
        let Layout { value_start, value_bytes, .. } = self.0.layout();
        let usable = SlabAllocator::usable_bytes(value_start + value_bytes);
        if header.encoding() != Encoding::Bytes || SlabAllocator::usable_bytes(value_start + length) != usable
        {
            return None;
        }
        self.set_header(header.with_value_length(u16::try_from(length).ok()?).with_raw(true));
        // SAFETY: the size class is unchanged, so the block holds `length` value bytes. The first
        // `value_bytes` are initialised and the rest are zeroed here. The slice borrows `self` mutably.
        unsafe {
            let start = self.1.add(value_start);
            start.add(value_bytes.min(length)).write_bytes(0, length.saturating_sub(value_bytes));
            Some(std::slice::from_raw_parts_mut(start.as_ptr(), length))
        }
    }

    /// Applies a splice to a packed value in place. Returns false, without changing anything, if the result
    /// needs a different size class.
    #[inline]
    pub fn splice(&mut self, splice: Splice<'_>) -> bool {
        let header = self.0.header();
        let Layout { value_start, value_bytes, .. } = self.0.layout();
        let Splice { at, remove, insert } = splice;
        debug_assert!(header.encoding() == Encoding::Bytes && at + remove <= value_bytes);
        let inserted = splice.inserted_bytes();
        let length = value_bytes - remove + inserted;
        if SlabAllocator::usable_bytes(value_start + length)
            != SlabAllocator::usable_bytes(value_start + value_bytes)
        {
            return false;
        }
        self.set_header(header.with_value_length(packed_length_to_u16(length)));
        // SAFETY: the size class is unchanged, so the block holds `length` value bytes, and `at + remove` is
        // within the old value. The tail is moved with an overlapping copy. The pieces cannot overlap the
        // entry, because `self` has exclusive access to it.
        unsafe {
            let mut to = self.1.add(value_start + at);
            to.add(inserted).copy_from(to.add(remove), value_bytes - at - remove);
            for piece in insert {
                to.copy_from_nonoverlapping(NonNull::from(*piece).cast(), piece.len());
                to = to.add(piece.len());
            }
        }
        true
    }

    /// Sets the type-specific flag of a packed value.
    pub(crate) fn set_packed_flag(&mut self, flag: bool) {
        self.set_header(self.0.header().with_raw(flag));
    }

    /// Returns the value for modification if it is an `Object`.
    #[inline]
    pub fn into_object(self) -> Option<&'a mut Object> {
        if self.0.header().encoding() != Encoding::Object {
            return None;
        }
        let Layout { value_start, .. } = self.0.layout();
        // SAFETY: the encoding is `Object`, so an initialised, aligned `Box` is at `value_start`. `self` had
        // exclusive access for `'a` and is consumed.
        Some(unsafe { self.1.add(value_start).cast::<Box<Object>>().as_mut() })
    }

    /// Returns a large string for modification. It is cloned first if it is shared, for example with replies
    /// that are still being sent.
    pub(crate) fn large_value_mut(&mut self) -> Option<&mut Vec<u8>> {
        self.clear_cas();
        self.shared_value_mut().map(Arc::make_mut)
    }

    /// Defragments a batch of the value's own allocations; see [`Object::relocate`].
    pub(super) fn relocate_value(mut self, slabs: &mut SlabAllocator, cursor: u128) -> Option<u128> {
        if let Some(bytes) = self.shared_value_mut().and_then(Arc::get_mut) {
            relocate_vec(bytes);
        }
        self.into_object()?.relocate(slabs, cursor)
    }

    fn shared_value_mut(&mut self) -> Option<&mut Arc<Vec<u8>>> {
        if self.0.header().encoding() != Encoding::Large {
            return None;
        }
        let Layout { value_start, .. } = self.0.layout();
        // SAFETY: the encoding is `Large`, so an initialised, aligned `Arc` is at `value_start`. The result
        // borrows `self` mutably, so the access is exclusive.
        Some(unsafe { self.1.add(value_start).cast::<Arc<Vec<u8>>>().as_mut() })
    }
}
