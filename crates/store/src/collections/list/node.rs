//! List nodes. A node stores consecutive elements in one memory block, with spare capacity at both ends.

use std::ptr::NonNull;

use pycluster_memory::SlabAllocator;

use super::element::{EncodedElement, decode_first, first_element_size, listpack_bytes, offset_of_index};
use super::limits::LISTPACK_OVERHEAD_BYTES;

/// The minimum block size of a node.
const CAPACITY_MIN: usize = 64;
/// A node up to this size doubles when it is reallocated. A larger node grows by a quarter.
const DOUBLING_BYTES_MAX: usize = 4096;

/// A sequence of encoded elements, non-empty except during construction. The node owns a slab block, and
/// every method must be given the same allocator. Dropping a node without [`Node::free`] leaks the block.
pub(super) struct Node {
    block: NonNull<u8>,
    capacity: u32,
    /// The elements occupy bytes `start..end` of the block.
    start: u32,
    end: u32,
    count: u32,
    /// The size that the elements would have in a Redis listpack. If `PLAIN_FLAG` is set, this field holds
    /// the length of the only element instead.
    listpack: u32,
}

// SAFETY: the node owns its block exclusively, so sending the node leaves no pointer to the block on the old
// thread.
unsafe impl Send for Node {}

/// Flag in `Node::listpack` for a plain node, which holds a single large element.
const PLAIN_FLAG: u32 = 1 << 31;

impl Node {
    /// Creates an empty node with a capacity of at least `bytes`.
    pub(super) fn new(slabs: &mut SlabAllocator, bytes: usize) -> Self {
        let capacity = SlabAllocator::usable_bytes(bytes.max(CAPACITY_MIN));
        let block = slabs.allocate(capacity);
        Self { block, capacity: to_u32(capacity), start: 0, end: 0, count: 0, listpack: 0 }
    }

    /// Creates a node with one element. If `plain` is true, the node accepts no other elements.
    pub(crate) fn with_element(
        slabs: &mut SlabAllocator,
        element: &EncodedElement<'_>,
        length: usize,
        plain: bool,
    ) -> Self {
        let mut node = Self::new(slabs, element.size());
        node.insert(slabs, 0, element);
        if plain {
            node.listpack = PLAIN_FLAG | to_u32(length);
        }
        node
    }

    /// Creates a node from `count` encoded elements.
    pub(super) fn from_encoded(slabs: &mut SlabAllocator, elements: &[u8], count: usize) -> Self {
        let mut node = Self::new(slabs, elements.len());
        node.splice(slabs, 0, 0, &[elements]);
        node.count = to_u32(count);
        node.listpack = to_u32(listpack_bytes(elements));
        node
    }

    /// Returns the encoded elements.
    #[inline]
    pub(super) fn elements(&self) -> &[u8] {
        // SAFETY: bytes `start..end` are inside the node's own block and initialised. They cannot be modified
        // or freed while `self` is borrowed.
        unsafe {
            std::slice::from_raw_parts(
                self.block.as_ptr().add(self.start as usize),
                (self.end - self.start) as usize,
            )
        }
    }

    /// Returns the number of elements.
    #[inline]
    pub(super) fn count(&self) -> usize {
        self.count as usize
    }

    /// Returns true for a plain node, which holds a single large element.
    #[inline]
    pub(super) fn is_plain(&self) -> bool {
        self.listpack & PLAIN_FLAG != 0
    }

    /// Returns the size of the listpack that Redis would use for this node.
    #[inline]
    pub(super) fn listpack_bytes(&self) -> usize {
        if self.is_plain() {
            (self.listpack & !PLAIN_FLAG) as usize
        } else {
            self.listpack as usize + LISTPACK_OVERHEAD_BYTES
        }
    }

    /// Returns the size of the block in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.capacity as usize
    }

    /// Returns the byte offset of element `index` in `elements()`. For `index == count()`, returns the end
    /// offset.
    #[inline]
    pub(super) fn offset_of_index(&self, index: usize) -> usize {
        offset_of_index(self.elements(), self.count(), index)
    }

    /// Inserts an element at byte offset `offset`, which must be an element boundary.
    #[inline]
    pub(super) fn insert(&mut self, slabs: &mut SlabAllocator, offset: usize, element: &EncodedElement<'_>) {
        self.splice(slabs, offset, 0, &element.pieces());
        self.count += 1;
        self.listpack += element.listpack_bytes() as u32;
    }

    /// Replaces the element at byte offset `offset`.
    pub(super) fn replace(&mut self, slabs: &mut SlabAllocator, offset: usize, element: &EncodedElement<'_>) {
        let old = decode_first(&self.elements()[offset..]);
        let (old_size, old_listpack) = (old.raw.len(), old.listpack_bytes());
        self.splice(slabs, offset, old_size, &element.pieces());
        if !self.is_plain() {
            self.listpack = self.listpack + element.listpack_bytes() as u32 - old_listpack as u32;
        }
    }

    /// Marks the node as plain and records the length of its element.
    pub(crate) fn set_plain_length(&mut self, length: usize) {
        self.listpack = PLAIN_FLAG | to_u32(length);
    }

    /// Removes `count` elements starting at `index`. Returns the number of remaining elements.
    pub(super) fn remove(&mut self, slabs: &mut SlabAllocator, index: usize, count: usize) -> usize {
        let from = self.offset_of_index(index);
        let to = if count == 1 {
            from + first_element_size(&self.elements()[from..])
        } else {
            self.offset_of_index(index + count)
        };
        if !self.is_plain() {
            self.listpack -= to_u32(listpack_bytes(&self.elements()[from..to]));
        }
        self.splice(slabs, from, to - from, &[]);
        self.count -= to_u32(count);
        self.count()
    }

    /// Removes `limit` elements equal to `value`, after skipping the first `skip` matches. The node must
    /// contain that many matches.
    pub(super) fn remove_equal(
        &mut self,
        slabs: &mut SlabAllocator,
        value: &EncodedElement<'_>,
        mut skip: usize,
        limit: usize,
    ) {
        let bytes = self.end as usize - self.start as usize;
        let (mut read, mut write, mut removed) = (0, 0, 0);
        while read < bytes {
            let raw = &self.elements()[read..];
            let size = first_element_size(raw);
            if removed < limit && value.matches(&raw[..size]) {
                if skip == 0 {
                    removed += 1;
                    read += size;
                    continue;
                }
                skip -= 1;
            }
            if write != read {
                self.elements_mut().copy_within(read..read + size, write);
            }
            (read, write) = (read + size, write + size);
        }
        if removed > 0 && !self.is_plain() {
            self.listpack -= (removed * value.listpack_bytes()) as u32;
        }
        self.count -= to_u32(removed);
        self.splice(slabs, write, bytes - write, &[]);
    }

    /// Returns the number of elements equal to `value`.
    pub(crate) fn count_equal(&self, value: &EncodedElement<'_>) -> usize {
        let mut rest = self.elements();
        let mut equal = 0;
        while !rest.is_empty() {
            let (raw, tail) = rest.split_at(first_element_size(rest));
            equal += usize::from(value.matches(raw));
            rest = tail;
        }
        equal
    }

    /// Moves the elements from `index` onwards into a new node and returns it.
    pub(super) fn split_off(&mut self, slabs: &mut SlabAllocator, index: usize) -> Node {
        let offset = self.offset_of_index(index);
        let moved = &self.elements()[offset..];
        let moved_bytes = moved.len();
        let other = Node::from_encoded(slabs, moved, self.count() - index);
        self.splice(slabs, offset, moved_bytes, &[]);
        self.count -= other.count;
        self.listpack -= other.listpack;
        other
    }

    /// Appends the elements of `other` and frees it.
    pub(super) fn append(&mut self, slabs: &mut SlabAllocator, other: Node) {
        self.splice(slabs, self.elements().len(), 0, &[other.elements()]);
        self.count += other.count;
        self.listpack += other.listpack;
        other.free(slabs);
    }

    /// Releases spare capacity.
    pub(super) fn shrink_to_fit(&mut self, slabs: &mut SlabAllocator) {
        let bytes = self.elements().len();
        if SlabAllocator::usable_bytes(bytes.max(CAPACITY_MIN)) < self.capacity as usize {
            self.reallocate(slabs, bytes, 0, 0, 0, false);
        }
    }

    /// Returns a copy in a newly allocated block.
    pub(super) fn duplicate(&self, slabs: &mut SlabAllocator) -> Node {
        let mut copy = Self::new(slabs, self.elements().len());
        copy.splice(slabs, 0, 0, &[self.elements()]);
        Self { count: self.count, listpack: self.listpack, ..copy }
    }

    /// Moves the block if its slab is being drained.
    pub(crate) fn relocate_block(&mut self, slabs: &mut SlabAllocator) {
        let mut moved = self.block;
        // SAFETY: the block is a live allocation of `slabs`, and `self.block` is the only pointer to it. That
        // pointer is updated below.
        unsafe { slabs.relocate(self.block, |block| moved = block) };
        self.block = moved;
    }

    /// Frees the block.
    pub(super) fn free(self, slabs: &mut SlabAllocator) {
        // SAFETY: the block was allocated from `slabs` with size `capacity`. `self` is consumed, so the block
        // is not used or freed again.
        unsafe { slabs.free(self.block, self.capacity as usize) };
    }

    #[inline]
    fn elements_mut(&mut self) -> &mut [u8] {
        // SAFETY: bytes `start..end` are inside the node's own block and initialised. `&mut self` guarantees
        // exclusive access.
        unsafe {
            std::slice::from_raw_parts_mut(
                self.block.as_ptr().add(self.start as usize),
                (self.end - self.start) as usize,
            )
        }
    }

    /// Replaces the `remove` bytes at offset `offset` with the concatenated pieces of `insert`.
    #[inline]
    fn splice(&mut self, slabs: &mut SlabAllocator, offset: usize, remove: usize, insert: &[&[u8]]) {
        let inserted = insert.iter().map(|piece| piece.len()).sum();
        self.make_gap(slabs, offset, remove, inserted);
        // SAFETY: `make_gap` has opened a gap at `offset` that fits all pieces exactly. The pieces cannot
        // overlap the block, because `self` is borrowed mutably.
        unsafe {
            let mut to = self.block.as_ptr().add(self.start as usize + offset);
            for piece in insert {
                to.copy_from_nonoverlapping(piece.as_ptr(), piece.len());
                to = to.add(piece.len());
            }
        }
    }

    /// Replaces the `remove` bytes at offset `offset` with a gap of `insert` bytes, which the caller must
    /// fill.
    #[inline]
    fn make_gap(&mut self, slabs: &mut SlabAllocator, offset: usize, remove: usize, insert: usize) {
        let bytes = self.elements().len();
        let after = bytes - offset - remove;
        let (start, end, capacity) = (self.start as usize, self.end as usize, self.capacity as usize);
        let length = bytes - remove + insert;
        // Move the shorter side if the block has space for that.
        let moves_front = offset < after;
        let front_fits = insert <= remove + start;
        let back_fits = end + insert <= capacity + remove;
        if insert == 0 && length < capacity / 2 && capacity > CAPACITY_MIN {
            self.reallocate(slabs, length, offset, remove, insert, false);
        } else if front_fits && (moves_front || !back_fits) {
            let new_start = start + remove - insert;
            // SAFETY: the source is the first `offset` bytes of the elements. `front_fits` guarantees
            // `new_start >= 0`, and the destination ends before the back part, so it is inside the block.
            // `copy_from` allows overlap.
            unsafe { self.block.add(new_start).copy_from(self.block.add(start), offset) };
            self.start = to_u32(new_start);
        } else if back_fits {
            let new_end = start + offset + insert + after;
            // SAFETY: the source is the last `after` bytes of the elements. `back_fits` guarantees
            // `new_end <= capacity`, so the destination is inside the block. `copy_from` allows overlap.
            unsafe {
                let back = self.block.add(start + offset + remove);
                self.block.add(start + offset + insert).copy_from(back, after);
            }
            self.end = to_u32(new_end);
        } else {
            let grown = if length <= DOUBLING_BYTES_MAX { 2 * length } else { length + length / 4 };
            // Put the spare capacity at the nearer end, where more pushes are likely to follow.
            self.reallocate(slabs, grown, offset, remove, insert, moves_front);
        }
    }

    /// Like `make_gap`, but moves the elements to a new block of at least `capacity` bytes. All spare
    /// capacity goes either before or after the elements.
    #[cold]
    fn reallocate(
        &mut self,
        slabs: &mut SlabAllocator,
        capacity: usize,
        offset: usize,
        remove: usize,
        insert: usize,
        slack_in_front: bool,
    ) {
        let bytes = self.elements().len();
        let after = bytes - offset - remove;
        let length = bytes - remove + insert;
        let capacity = SlabAllocator::usable_bytes(capacity.max(CAPACITY_MIN));
        let block = slabs.allocate(capacity);
        let start = if slack_in_front { capacity - length } else { 0 };
        let old = self.elements();
        // SAFETY: the new block has space for `length` bytes at `start` and does not overlap the old one.
        // Both copied ranges are within `old`. The old block is freed with its allocation size, and
        // `self.block` is overwritten right afterwards.
        unsafe {
            let to = block.add(start).as_ptr();
            to.copy_from_nonoverlapping(old.as_ptr(), offset);
            to.add(offset + insert).copy_from_nonoverlapping(old.as_ptr().add(offset + remove), after);
            slabs.free(self.block, self.capacity as usize);
        }
        self.block = block;
        self.capacity = to_u32(capacity);
        self.start = to_u32(start);
        self.end = to_u32(start + length);
    }
}

fn to_u32(number: usize) -> u32 {
    // An element is at most 512 MB, and a node with several elements is far smaller.
    u32::try_from(number).expect("a node is smaller than 4 GiB")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn element_strings(node: &Node) -> Vec<String> {
        let mut rest = node.elements();
        let mut texts = Vec::new();
        while !rest.is_empty() {
            let decoded = decode_first(rest);
            texts.push(String::from_utf8(decoded.element.to_vec()).unwrap());
            rest = &rest[decoded.raw.len()..];
        }
        texts
    }

    #[test]
    fn node_grows_and_shrinks_at_both_ends_and_in_the_middle() {
        let mut slabs = SlabAllocator::new();
        let mut node = Node::new(&mut slabs, 0);
        let mut model: Vec<String> = Vec::new();
        for number in 0..3_000usize {
            let value = format!("value{number}");
            let index = match number % 3 {
                0 => 0,
                1 => model.len(),
                _ => number * 7 % (model.len() + 1),
            };
            node.insert(&mut slabs, node.offset_of_index(index), &EncodedElement::new(value.as_bytes()));
            model.insert(index, value);
        }
        assert_eq!(element_strings(&node), model);
        assert_eq!(node.listpack_bytes(), listpack_bytes(node.elements()) + 7);
        while model.len() > 1 {
            let index = model.len() * 5 % 7 * (model.len() - 1) / 6;
            let count = (model.len() - index).min(3);
            model.drain(index..index + count);
            assert_eq!(node.remove(&mut slabs, index, count), model.len());
            assert_eq!(element_strings(&node), model);
            assert!(node.memory_bytes() <= 2 * node.elements().len() + 2 * CAPACITY_MIN);
        }
        node.free(&mut slabs);
        assert_eq!(slabs.allocated_bytes(), 0);
    }

    #[test]
    fn removal_by_value_can_skip_leading_matches() {
        let mut slabs = SlabAllocator::new();
        let mut node = Node::new(&mut slabs, 0);
        for value in ["a", "12", "a", "b", "12", "a"] {
            node.insert(
                &mut slabs,
                node.offset_of_index(node.count()),
                &EncodedElement::new(value.as_bytes()),
            );
        }
        assert_eq!(node.count_equal(&EncodedElement::new(b"a")), 3);
        node.remove_equal(&mut slabs, &EncodedElement::new(b"a"), 1, 2);
        assert_eq!(element_strings(&node), ["a", "12", "b", "12"]);
        node.remove_equal(&mut slabs, &EncodedElement::new(b"12"), 0, 2);
        assert_eq!(node.listpack_bytes(), listpack_bytes(node.elements()) + 7);
        let other = node.split_off(&mut slabs, 1);
        assert_eq!(
            (element_strings(&node), element_strings(&other)),
            (vec!["a".to_owned()], vec!["b".to_owned()])
        );
        node.append(&mut slabs, other);
        assert_eq!(element_strings(&node), ["a", "b"]);
        node.free(&mut slabs);
    }
}
