//! The index of a large sorted set: an order-statistic B+tree over its records, with a record count for each
//! subtree.

use std::ptr::NonNull;

use pycluster_memory::SlabAllocator;

use super::boundary::{Boundary, ScoreKey};
use super::inner::{CHILDREN_MAX, Child, Inner, NodePointer, can_merge, is_underfull};
use super::leaf::{Entry, LEAF_ENTRIES_MAX, Leaf};
use super::record::{ScoredMember, read_at, write_score};

/// Records ordered by score, then by member. The index does not own the records: their owner must keep them
/// alive, and remove them from the index before freeing or modifying them. Dropping the index leaks its nodes
/// unless [`Index::free_step`] has emptied the index first.
pub struct Index {
    pub(super) root: Option<NodePointer>,
    /// Height of the root. A leaf has height 0.
    pub(super) height: u8,
    len: u32,
}

// SAFETY: the index owns its nodes exclusively. The records belong to the enclosing `SortedSet`, which is
// sent together with the index.
unsafe impl Send for Index {}

/// A search result: a leaf, an insertion index within it (possibly past its last entry), and the overall
/// rank.
#[derive(Clone, Copy)]
struct Location {
    leaf: NodePointer,
    index: usize,
    rank: usize,
}

/// Whether a node is the first or last on its level, where further inserts are likely.
#[derive(Clone, Copy)]
struct EdgePosition {
    first: bool,
    last: bool,
}

impl Index {
    /// The empty index.
    pub const EMPTY: Index = Index { root: None, height: 0, len: 0 };

    #[inline]
    pub fn len(&self) -> usize {
        self.len as usize
    }

    /// Returns the total size of all nodes in bytes. Visits every inner node.
    pub fn memory_bytes(&self) -> usize {
        fn subtree_bytes(node: NodePointer, height: u8) -> usize {
            if height == 0 {
                return SlabAllocator::usable_bytes(size_of::<Leaf>());
            }
            // SAFETY: every node reachable from the root is live, and `height > 0` here, so this is an inner
            // node. The shared borrow of the index prevents modification.
            let inner = unsafe { node.inner() };
            let own = SlabAllocator::usable_bytes(size_of::<Inner>());
            if height == 1 {
                return own + inner.len() * SlabAllocator::usable_bytes(size_of::<Leaf>());
            }
            own + inner.nodes().iter().map(|child| subtree_bytes(*child, height - 1)).sum::<usize>()
        }
        self.root.map_or(0, |root| subtree_bytes(root, self.height))
    }

    /// Returns the number of records before `boundary`.
    pub fn rank(&self, boundary: &Boundary<'_>) -> usize {
        self.locate(boundary).map_or(0, |location| location.rank)
    }

    /// Locates `boundary` in the last leaf that starts before `boundary`, or else in the first leaf.
    fn locate(&self, boundary: &Boundary<'_>) -> Option<Location> {
        let mut node = self.root?;
        let mut rank = 0;
        for _ in 0..self.height {
            // SAFETY: the top `height` levels consist of live inner nodes, and `&self` prevents modification.
            let inner = unsafe { node.inner() };
            let index = inner.find(boundary);
            rank += inner.counts()[..index].iter().map(|count| *count as usize).sum::<usize>();
            node = inner.nodes()[index];
        }
        // SAFETY: after descending `height` levels, `node` is a live leaf, and `&self` prevents modification.
        let index = unsafe { node.leaf() }.count_before(boundary);
        Some(Location { leaf: node, index, rank: rank + index })
    }

    /// Returns the entries of the leaf that holds the record at `rank`, and that record's index among those
    /// entries. Returns `None` if `rank` is out of range.
    pub(crate) fn leaf_at(&self, mut rank: usize) -> Option<(&[Entry], usize)> {
        let mut node = self.root.filter(|_| rank < self.len())?;
        for _ in 0..self.height {
            // SAFETY: the top `height` levels consist of live inner nodes, and `&self` prevents modification.
            let inner = unsafe { node.inner() };
            let (index, before) = inner.find_rank(rank);
            rank -= before;
            node = inner.nodes()[index];
        }
        // SAFETY: after descending `height` levels, `node` is a live leaf. The result borrows `self`, so the
        // leaf cannot change meanwhile.
        Some((unsafe { node.leaf() }.entries(), rank))
    }

    /// Returns the record at `rank`.
    pub fn nth(&self, rank: usize) -> Option<ScoredMember<'_>> {
        let (entries, index) = self.leaf_at(rank)?;
        // SAFETY: indexed records are live, as `insert` requires, and are not modified while the index is
        // borrowed.
        Some(unsafe { entries[index].read() })
    }

    /// Inserts a record.
    ///
    /// # Safety
    /// `record` must be live and not in the index yet. It must stay live and unmodified until it is removed.
    pub unsafe fn insert(&mut self, slabs: &mut SlabAllocator, record: NonNull<u8>) {
        // SAFETY: the caller guarantees that `record` is live and stays unmodified while it is indexed.
        let scored = unsafe { read_at(record) };
        let root = *self.root.get_or_insert_with(|| NodePointer::new_leaf(slabs, Leaf::EMPTY));
        let new = PendingInsert {
            record,
            boundary: Boundary::At(scored),
            order: ScoreKey::from_score(scored.score),
        };
        let edge = EdgePosition { first: true, last: true };
        let split = insert_into_subtree(slabs, root, self.height, &new, edge);
        self.len += 1;
        if let Some(right) = split {
            // SAFETY: `root` is a live node of height `self.height`, and it kept at least one record in the
            // split.
            let left = unsafe { root.summarize(self.height) };
            self.root = Some(NodePointer::new_inner(slabs, Inner::from_children(&[left, right])));
            self.height += 1;
        }
    }

    /// Removes the record at `rank` from the index and returns it. Returns `None` if `rank` is out of range.
    pub fn remove(&mut self, slabs: &mut SlabAllocator, rank: usize) -> Option<NonNull<u8>> {
        let root = self.root.filter(|_| rank < self.len())?;
        let record = remove_from_subtree(slabs, root, self.height, rank);
        self.len -= 1;
        self.collapse_root(slabs);
        Some(record)
    }

    /// Collapses root nodes that have a single child, and frees the root if the index is empty.
    fn collapse_root(&mut self, slabs: &mut SlabAllocator) {
        let Some(mut root) = self.root else { return };
        // SAFETY: `root` is always a live node of height `self.height`, and `&mut self` gives exclusive
        // access. Each freed root is replaced immediately, so it is not used or freed again.
        unsafe {
            while self.height > 0 && root.inner().len() == 1 {
                let child = root.inner().nodes()[0];
                root.free(slabs, self.height);
                root = child;
                self.height -= 1;
            }
            self.root = Some(root);
            if self.len == 0 {
                root.free(slabs, self.height);
                *self = Self::EMPTY;
            }
        }
    }

    /// Changes the score of a record and repositions it.
    ///
    /// # Safety
    /// `record` must be in the index, and no reference to it may exist during the call.
    pub(crate) unsafe fn set_score(&mut self, slabs: &mut SlabAllocator, record: NonNull<u8>, score: f64) {
        // SAFETY: the caller guarantees that `record` is in the index, and indexed records are live.
        let old = unsafe { read_at(record) };
        let Some(Location { leaf, index, rank }) = self.locate(&Boundary::At(old)) else { return };
        // SAFETY: `locate` returns a live leaf of this index, and `&mut self` gives exclusive access.
        let leaf = unsafe { leaf.leaf_mut() };
        let new = ScoredMember { score, member: old.member };
        let entries = leaf.entries();
        // SAFETY: both neighbours are indexed records, so they are live, and nothing modifies them here.
        let keeps_position = index > 0
            && index + 1 < entries.len()
            && unsafe {
                entries[index - 1].read().is_before(new) && new.is_before(entries[index + 1].read())
            };
        if keeps_position {
            // SAFETY: `record` is live, the caller guarantees that no reference to it exists, and `old` and
            // `new` are not used again.
            unsafe { write_score(record, score) };
            return leaf.set_score_key(index, ScoreKey::from_score(score));
        }
        self.remove(slabs, rank);
        // SAFETY: `record` is live, and no reference to it exists. It was just removed from the index, so it
        // may be modified and inserted again.
        unsafe {
            write_score(record, score);
            self.insert(slabs, record);
        }
    }

    /// Frees the nodes for about `budget` records. Returns true when no node is left. Does not access the
    /// records, so they may already be freed.
    pub fn free_step(&mut self, slabs: &mut SlabAllocator, budget: usize) -> bool {
        if let Some(root) = self.root {
            let mut leaf_budget = budget.div_ceil(LEAF_ENTRIES_MAX / 2);
            if free_subtree(slabs, root, self.height, &mut leaf_budget) {
                *self = Self::EMPTY;
            }
        }
        self.root.is_none()
    }
}

/// A record that is being inserted, with its search keys.
struct PendingInsert<'a> {
    record: NonNull<u8>,
    boundary: Boundary<'a>,
    order: ScoreKey,
}

/// Inserts a record into the subtree at `node`. If `node` was split, returns its new right sibling.
fn insert_into_subtree(
    slabs: &mut SlabAllocator,
    node: NodePointer,
    height: u8,
    new: &PendingInsert<'_>,
    edge: EdgePosition,
) -> Option<Child> {
    if height == 0 {
        return insert_into_leaf(slabs, node, new, edge);
    }
    // SAFETY: `node` is a live inner node because `height > 0`, and its children are live at `height - 1`.
    // The index is borrowed mutably and each node has one parent, so no other reference exists. The shared
    // reference `inner` is dead before `inner_mut` is called.
    unsafe {
        let inner = node.inner();
        let index = inner.find(&new.boundary);
        let child_node = inner.nodes()[index];
        let child_edge =
            EdgePosition { first: edge.first && index == 0, last: edge.last && index + 1 == inner.len() };
        let split = insert_into_subtree(slabs, child_node, height - 1, new, child_edge);
        let inner = node.inner_mut();
        let mut child = inner.child(index);
        child.count += 1;
        if let Some(right) = split {
            child.count -= right.count;
        }
        if index == 0 && new.order <= child.order {
            // The new record may now be the first in the subtree.
            let summary = child_node.summarize(height - 1);
            (child.first, child.order) = (summary.first, summary.order);
        }
        inner.set(index, child);
        insert_child(slabs, node, index + 1, split?, edge)
    }
}

/// Inserts a child into an inner node. If the node was split, returns its new right sibling.
///
/// # Safety
/// `node` must be a live inner node with no other references to it.
unsafe fn insert_child(
    slabs: &mut SlabAllocator,
    node: NodePointer,
    index: usize,
    child: Child,
    edge: EdgePosition,
) -> Option<Child> {
    // SAFETY: the caller guarantees that `node` is a live inner node with no other references to it.
    let inner = unsafe { node.inner_mut() };
    if inner.len() < CHILDREN_MAX {
        inner.insert(index, child);
        return None;
    }
    // Members often arrive in sorted order, so split unevenly at either end of a level to keep nodes full.
    let at = if edge.last && index == CHILDREN_MAX {
        CHILDREN_MAX
    } else if edge.first && index <= 1 {
        1
    } else {
        CHILDREN_MAX / 2
    };
    let mut right = inner.split_off(at);
    if index <= at && at < CHILDREN_MAX {
        inner.insert(index, child);
    } else {
        right.insert(index - at, child);
    }
    let right = NodePointer::new_inner(slabs, right);
    // SAFETY: `right` is a newly allocated inner node with at least one child. `summarize` treats all
    // non-zero heights alike.
    Some(unsafe { right.summarize(1) })
}

fn insert_into_leaf(
    slabs: &mut SlabAllocator,
    node: NodePointer,
    new: &PendingInsert<'_>,
    edge: EdgePosition,
) -> Option<Child> {
    // SAFETY: `insert_into_subtree` only calls this at height 0, so `node` is a live leaf. The index is
    // borrowed mutably, so no other reference exists.
    let leaf = unsafe { node.leaf_mut() };
    let index = leaf.count_before(&new.boundary);
    if leaf.len() < LEAF_ENTRIES_MAX {
        leaf.insert(index, new.record, new.order);
        return None;
    }
    let at = if edge.last && index == LEAF_ENTRIES_MAX {
        LEAF_ENTRIES_MAX
    } else if edge.first && index == 0 {
        0
    } else {
        LEAF_ENTRIES_MAX / 2
    };
    let right = NodePointer::new_leaf(slabs, Leaf::EMPTY);
    // SAFETY: `right` is a newly allocated leaf, so no other reference to it exists.
    let right_leaf = unsafe { right.leaf_mut() };
    leaf.split_into(at, right_leaf);
    if index <= at && at < LEAF_ENTRIES_MAX {
        leaf.insert(index, new.record, new.order);
    } else {
        right_leaf.insert(index - at, new.record, new.order);
    }
    // SAFETY: `right` is a live leaf with at least one live record, either moved by the split or just
    // inserted.
    Some(unsafe { right.summarize(0) })
}

/// Removes the record at `rank` from the subtree at `node`.
fn remove_from_subtree(slabs: &mut SlabAllocator, node: NodePointer, height: u8, rank: usize) -> NonNull<u8> {
    // SAFETY: `node` is a live node of height `height`, and its children are live at `height - 1`. The index
    // is borrowed mutably, so no other reference exists. An emptied child is unlinked right after it is
    // freed, and only a non-empty child is described.
    unsafe {
        if height == 0 {
            return node.leaf_mut().remove(rank).record();
        }
        let (index, before) = node.inner().find_rank(rank);
        let child_node = node.inner().nodes()[index];
        let record = remove_from_subtree(slabs, child_node, height - 1, rank - before);
        let inner = node.inner_mut();
        let mut child = inner.child(index);
        child.count -= 1;
        if child.count == 0 {
            // An inner node with no records has no children left, so nothing leaks.
            child_node.free(slabs, height - 1);
            inner.remove(index);
            return record;
        }
        if rank == before {
            let summary = child_node.summarize(height - 1);
            (child.first, child.order) = (summary.first, summary.order);
        }
        inner.set(index, child);
        merge_if_underfull(slabs, inner, index, height - 1);
        record
    }
}

/// Merges an underfull child with a sibling, if the result is at most three quarters full.
///
/// # Safety
/// `inner` must be a live node whose children have height `height`.
unsafe fn merge_if_underfull(slabs: &mut SlabAllocator, inner: &mut Inner, index: usize, height: u8) {
    let max = if height == 0 { LEAF_ENTRIES_MAX } else { CHILDREN_MAX };
    // SAFETY: the children of a live node are live, and the caller guarantees that they have height `height`.
    let len = |index: usize| unsafe { node_len(inner.nodes()[index], height) };
    if !is_underfull(len(index), max) {
        return;
    }
    let neighbours = [index.checked_sub(1), (index + 1 < inner.len()).then_some(index)];
    let left = neighbours.into_iter().flatten().find(|left| can_merge(len(*left) + len(*left + 1), max));
    let Some(left) = left else { return };
    let (mut one, other) = (inner.child(left), inner.child(left + 1));
    // SAFETY: `one` and `other` are distinct live nodes of height `height`, so the references do not alias.
    // `other` is unlinked from the parent below, so it is not used or freed again.
    unsafe {
        if height == 0 {
            one.node.leaf_mut().append(other.node.leaf());
        } else {
            one.node.inner_mut().append(other.node.inner());
        }
        other.node.free(slabs, height);
    }
    one.count += other.count;
    inner.set(left, one);
    inner.remove(left + 1);
}

/// Returns the number of entries or children in `node`.
///
/// # Safety
/// `node` must be a live node of height `height`.
unsafe fn node_len(node: NodePointer, height: u8) -> usize {
    // SAFETY: the caller guarantees that `node` is live and has height `height`, which determines its type.
    unsafe { if height == 0 { node.leaf().len() } else { node.inner().len() } }
}

/// Frees up to `leaf_budget` leaves from the right end of the subtree, and any inner nodes that become empty.
/// Returns true if `node` itself was freed.
fn free_subtree(slabs: &mut SlabAllocator, node: NodePointer, height: u8, leaf_budget: &mut usize) -> bool {
    if *leaf_budget == 0 {
        return false;
    }
    // SAFETY: `node` is a live node of height `height`, and the index is borrowed mutably. When this returns
    // true, the caller unlinks the node, so it is freed only once.
    unsafe {
        if height == 0 {
            *leaf_budget -= 1;
        } else {
            let inner = node.inner_mut();
            while let Some(last) = inner.len().checked_sub(1) {
                if !free_subtree(slabs, inner.nodes()[last], height - 1, leaf_budget) {
                    return false;
                }
                inner.remove(last);
            }
        }
        node.free(slabs, height);
    }
    true
}
