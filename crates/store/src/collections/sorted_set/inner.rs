//! Inner nodes of the B+tree. Each has up to 32 children and stores every child's first record and record
//! count.

use std::ptr::NonNull;

use pycluster_memory::SlabAllocator;

use super::boundary::{Boundary, ScoreKey};
use super::leaf::Leaf;
use super::record::read_at;

/// Maximum number of children of an inner node.
pub(crate) const CHILDREN_MAX: usize = 32;

/// A node that is less than a quarter full is merged with a sibling, if the result is at most three quarters
/// full.
const UNDERFULL_DIVISOR: usize = 4;

/// A child node and the metadata that its parent stores for it.
#[derive(Clone, Copy)]
pub(super) struct Child {
    pub node: NodePointer,
    /// Number of records in the subtree.
    pub count: u32,
    /// The first record in the subtree, and the sort key of its score.
    pub first: NonNull<u8>,
    pub order: ScoreKey,
}

/// An untyped pointer to a node. The holder tracks the node's height, which determines its type: leaves have
/// height 0.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct NodePointer(pub(super) NonNull<u8>);

impl NodePointer {
    /// Moves a leaf into a new slab block.
    pub(crate) fn new_leaf(slabs: &mut SlabAllocator, leaf: Leaf) -> Self {
        let block = slabs.allocate(size_of::<Leaf>());
        // SAFETY: the block was just allocated with the size of `Leaf`, and slab blocks have the 8-byte
        // alignment that `Leaf` needs.
        unsafe { block.cast::<Leaf>().write(leaf) };
        Self(block)
    }

    /// Moves an inner node into a new slab block.
    pub(crate) fn new_inner(slabs: &mut SlabAllocator, inner: Inner) -> Self {
        let block = slabs.allocate(size_of::<Inner>());
        // SAFETY: the block was just allocated with the size of `Inner`, and slab blocks have the 8-byte
        // alignment that `Inner` needs.
        unsafe { block.cast::<Inner>().write(inner) };
        Self(block)
    }

    /// # Safety
    /// The pointer must refer to a live leaf that is not modified during `'a`.
    #[inline]
    pub(crate) unsafe fn leaf<'a>(self) -> &'a Leaf {
        // SAFETY: the caller guarantees a live `Leaf` that is not modified during `'a`.
        unsafe { self.0.cast::<Leaf>().as_ref() }
    }

    /// # Safety
    /// The pointer must refer to a live leaf with no other references to it during `'a`.
    #[inline]
    pub(crate) unsafe fn leaf_mut<'a>(self) -> &'a mut Leaf {
        // SAFETY: the caller guarantees a live `Leaf` and exclusive access to it during `'a`.
        unsafe { self.0.cast::<Leaf>().as_mut() }
    }

    /// # Safety
    /// The pointer must refer to a live inner node that is not modified during `'a`.
    #[inline]
    pub(super) unsafe fn inner<'a>(self) -> &'a Inner {
        // SAFETY: the caller guarantees a live `Inner` that is not modified during `'a`.
        unsafe { self.0.cast::<Inner>().as_ref() }
    }

    /// # Safety
    /// The pointer must refer to a live inner node with no other references to it during `'a`.
    #[inline]
    pub(crate) unsafe fn inner_mut<'a>(self) -> &'a mut Inner {
        // SAFETY: the caller guarantees a live `Inner` and exclusive access to it during `'a`.
        unsafe { self.0.cast::<Inner>().as_mut() }
    }

    /// Frees the node's block, but not its children or records.
    ///
    /// # Safety
    /// The pointer must refer to a live node of height `height`, and must not be used again.
    pub(super) unsafe fn free(self, slabs: &mut SlabAllocator, height: u8) {
        let size = if height == 0 { size_of::<Leaf>() } else { size_of::<Inner>() };
        // SAFETY: `height` selects the size that `new_leaf` or `new_inner` allocated, and the caller does not
        // use the pointer again.
        unsafe { slabs.free(self.0, size) };
    }

    /// Computes the metadata that a parent stores for this node. The node must have at least one record.
    ///
    /// # Safety
    /// The pointer must refer to a live node of height `height` whose records are live.
    pub(crate) unsafe fn summarize(self, height: u8) -> Child {
        // SAFETY: the caller guarantees that the node and its records are live, and `height` determines the
        // node's type.
        unsafe {
            if height == 0 {
                let leaf = self.leaf();
                let first = leaf.entries()[0].record();
                let order = ScoreKey::from_score(read_at(first).score);
                Child { node: self, count: leaf.len() as u32, first, order }
            } else {
                let inner = self.inner();
                let count = inner.counts().iter().sum();
                Child { node: self, count, ..inner.child(0) }
            }
        }
    }
}

/// An inner node with 1 to [`CHILDREN_MAX`] ordered children, all of the same height.
#[repr(C)]
pub(super) struct Inner {
    len: u16,
    counts: [u32; CHILDREN_MAX],
    orders: [ScoreKey; CHILDREN_MAX],
    firsts: [NonNull<u8>; CHILDREN_MAX],
    nodes: [NodePointer; CHILDREN_MAX],
}

impl Inner {
    /// Creates a node with these children.
    pub(crate) fn from_children(children: &[Child]) -> Self {
        let dangling = NonNull::dangling();
        let mut inner = Self {
            len: 0,
            counts: [0; CHILDREN_MAX],
            orders: [ScoreKey(0); CHILDREN_MAX],
            firsts: [dangling; CHILDREN_MAX],
            nodes: [NodePointer(dangling); CHILDREN_MAX],
        };
        for (index, child) in children.iter().enumerate() {
            inner.insert(index, *child);
        }
        inner
    }

    /// Returns the number of children.
    #[inline]
    pub(super) fn len(&self) -> usize {
        usize::from(self.len)
    }

    /// Returns the record count of each child's subtree.
    #[inline]
    pub(super) fn counts(&self) -> &[u32] {
        &self.counts[..self.len()]
    }

    /// Returns the child pointers.
    #[inline]
    pub(super) fn nodes(&self) -> &[NodePointer] {
        &self.nodes[..self.len()]
    }

    /// Returns the child at `index` with its metadata.
    #[inline]
    pub(super) fn child(&self, index: usize) -> Child {
        Child {
            node: self.nodes[index],
            count: self.counts[index],
            first: self.firsts[index],
            order: self.orders[index],
        }
    }

    /// Replaces the child at `index` and its metadata.
    #[inline]
    pub(super) fn set(&mut self, index: usize, child: Child) {
        self.nodes[index] = child.node;
        self.counts[index] = child.count;
        self.firsts[index] = child.first;
        self.orders[index] = child.order;
    }

    /// Inserts a child. The node must not be full.
    pub(super) fn insert(&mut self, index: usize, child: Child) {
        let len = self.len();
        self.nodes.copy_within(index..len, index + 1);
        self.counts.copy_within(index..len, index + 1);
        self.firsts.copy_within(index..len, index + 1);
        self.orders.copy_within(index..len, index + 1);
        self.len += 1;
        self.set(index, child);
    }

    /// Removes a child.
    pub(super) fn remove(&mut self, index: usize) {
        let len = self.len();
        self.nodes.copy_within(index + 1..len, index);
        self.counts.copy_within(index + 1..len, index);
        self.firsts.copy_within(index + 1..len, index);
        self.orders.copy_within(index + 1..len, index);
        self.len -= 1;
    }

    /// Moves the children from `index` onwards into a new node and returns it.
    pub(super) fn split_off(&mut self, index: usize) -> Inner {
        let moved: Vec<Child> = (index..self.len()).map(|index| self.child(index)).collect();
        self.len = index as u16;
        Self::from_children(&moved)
    }

    /// Appends the children of the right sibling `other`. They must fit in this node.
    pub(super) fn append(&mut self, other: &Inner) {
        for index in 0..other.len() {
            self.insert(self.len(), other.child(index));
        }
    }

    /// Returns the index of the child that contains `boundary`: the last child that starts before `boundary`,
    /// or else the first child.
    #[inline]
    pub(super) fn find(&self, boundary: &Boundary<'_>) -> usize {
        let order = boundary.score_key();
        let begins_before = |index: usize| match order {
            Some(order) if self.orders[index] != order => self.orders[index] < order,
            // SAFETY: each child's first record is in the index, so it is live and not modified while the
            // node is borrowed.
            _ => boundary.is_after(unsafe { read_at(self.firsts[index]) }),
        };
        let (mut low, mut high) = (1, self.len());
        while low < high {
            let middle = (low + high) / 2;
            if begins_before(middle) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low - 1
    }

    /// Returns the index of the child that holds the record at `rank`, and the number of records in the
    /// preceding children. `rank` must be less than the sum of all counts.
    #[inline]
    pub(crate) fn find_rank(&self, rank: usize) -> (usize, usize) {
        let mut before = 0;
        for (index, count) in self.counts().iter().enumerate() {
            let through_child = before + *count as usize;
            if rank < through_child {
                return (index, before);
            }
            before = through_child;
        }
        let last = self.len() - 1;
        (last, before - self.counts[last] as usize)
    }
}

/// Returns true if a node that uses `len` of its `max` slots should be merged with a sibling.
pub(crate) fn is_underfull(len: usize, max: usize) -> bool {
    len < max / UNDERFULL_DIVISOR
}

/// Returns true if two nodes with a combined length of `len` may be merged.
pub(crate) fn can_merge(len: usize, max: usize) -> bool {
    len <= max - max / UNDERFULL_DIVISOR
}
