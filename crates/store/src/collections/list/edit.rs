//! Insertion and replacement in the middle of a list. Nodes are split and merged as in Redis's quicklist.

use pycluster_memory::SlabAllocator;

use super::directory::Position;
use super::element::EncodedElement;
use super::limits::LISTPACK_OVERHEAD_BYTES;
use super::{End, List};

impl List {
    /// Inserts an element to the left or right of the element at `index`.
    ///
    /// Call [`prepare_to_grow`](Self::prepare_to_grow) first.
    pub fn insert(&mut self, slabs: &mut SlabAllocator, index: usize, side: End, value: &[u8]) {
        let (at, index) = self.nodes.find(index);
        self.insert_adjacent(slabs, at, index, side, value);
    }

    fn insert_adjacent(
        &mut self,
        slabs: &mut SlabAllocator,
        at: Position,
        index: usize,
        side: End,
        value: &[u8],
    ) {
        let element = EncodedElement::new(value);
        let node = self.nodes.node(at);
        let to_the_right = side == End::Right;
        // The new element's index in the node.
        let index = index + usize::from(to_the_right);
        if self.allows_insert(node, value.len()) {
            let offset = node.offset_of_index(index);
            return self.nodes.modify(at, |node| node.insert(slabs, offset, &element));
        }
        let at_edge = index == if to_the_right { node.count() } else { 0 };
        if at_edge {
            let neighbour =
                if to_the_right { self.nodes.next_position(at) } else { self.nodes.previous_position(at) };
            if let Some(neighbour) = neighbour
                && self.allows_insert(self.nodes.node(neighbour), value.len())
            {
                let offset = if to_the_right { 0 } else { self.nodes.node(neighbour).elements().len() };
                return self.nodes.modify(neighbour, |node| node.insert(slabs, offset, &element));
            }
        }
        // A plain node holds a single element, so it never needs to be split.
        if at_edge || node.is_plain() {
            let new = self.new_node(slabs, value, &element);
            if to_the_right {
                self.nodes.insert_after(at, new);
            } else {
                self.nodes.insert_before(at, new);
            }
        } else if self.fill.is_large_element(value.len()) {
            let tail = self.nodes.modify(at, |node| node.split_off(slabs, index));
            let new = self.new_node(slabs, value, &element);
            let new_at = self.nodes.insert_after(at, new);
            self.nodes.insert_after(new_at, tail);
        } else {
            self.split_and_insert(slabs, at, index, to_the_right, &element);
        }
    }

    /// Splits a full node at `index`, inserts `element` at the split point, and merges adjacent nodes that
    /// fit together.
    fn split_and_insert(
        &mut self,
        slabs: &mut SlabAllocator,
        at: Position,
        index: usize,
        to_the_right: bool,
        element: &EncodedElement<'_>,
    ) {
        let mut tail = self.nodes.modify(at, |node| node.split_off(slabs, index));
        if to_the_right {
            tail.insert(slabs, 0, element);
            self.nodes.insert_after(at, tail);
            self.merge_around(slabs, at);
        } else {
            self.nodes.modify(at, |node| {
                let end = node.elements().len();
                node.insert(slabs, end, element);
            });
            let at = self.nodes.insert_after(at, tail);
            self.merge_around(slabs, at);
        }
    }

    /// Replaces the element at `index`. Requires `index < len()`.
    ///
    /// Call [`prepare_to_grow`](Self::prepare_to_grow) first.
    pub fn replace(&mut self, slabs: &mut SlabAllocator, index: usize, value: &[u8]) {
        let (at, index) = self.nodes.find(index);
        let element = EncodedElement::new(value);
        let large = self.quicklist && self.fill.is_large_element(value.len());
        let plain = self.nodes.node(at).is_plain();
        match (plain, large) {
            (false, false) => self.nodes.modify(at, |node| {
                let offset = node.offset_of_index(index);
                node.replace(slabs, offset, &element);
            }),
            (true, true) => self.nodes.modify(at, |node| {
                node.replace(slabs, 0, &element);
                node.set_plain_length(value.len());
            }),
            (true, false) => {
                self.insert_adjacent(slabs, at, index, End::Right, value);
                if let Some(node) = self.nodes.remove(at) {
                    node.free(slabs);
                }
            }
            (false, true) => self.replace_with_large(slabs, at, index, &element, value.len()),
        }
    }

    fn replace_with_large(
        &mut self,
        slabs: &mut SlabAllocator,
        at: Position,
        index: usize,
        element: &EncodedElement<'_>,
        length: usize,
    ) {
        let count = self.nodes.node(at).count();
        let tail =
            (index + 1 < count).then(|| self.nodes.modify(at, |node| node.split_off(slabs, index + 1)));
        let new = super::node::Node::with_element(slabs, element, length, true);
        let new_at = self.nodes.insert_after(at, new);
        if let Some(tail) = tail {
            self.nodes.insert_after(new_at, tail);
        }
        if index == 0 {
            if let Some(node) = self.nodes.remove(at) {
                node.free(slabs);
            }
        } else {
            self.nodes.modify(at, |node| node.remove(slabs, index, 1));
            self.merge_around(slabs, new_at);
        }
    }

    /// Merges the nodes around `center` wherever the result stays within the node size limit: first the two
    /// preceding nodes, then the two following nodes, then `center` with each neighbour.
    fn merge_around(&mut self, slabs: &mut SlabAllocator, center: Position) {
        let mut center = center;
        if let Some(previous) = self.nodes.previous_position(center)
            && let Some(first) = self.nodes.previous_position(previous)
        {
            center = self
                .merge_with_next(slabs, first)
                .map_or(center, |merged| self.nodes.next_position(merged).unwrap_or(merged));
        }
        if let Some(next) = self.nodes.next_position(center) {
            self.merge_with_next(slabs, next);
        }
        if let Some(previous) = self.nodes.previous_position(center)
            && let Some(merged) = self.merge_with_next(slabs, previous)
        {
            center = merged;
        }
        self.merge_with_next(slabs, center);
    }

    /// Merges the node at `at` with the next node. Returns the position of the merged node, or `None` if they
    /// cannot be merged.
    fn merge_with_next(&mut self, slabs: &mut SlabAllocator, at: Position) -> Option<Position> {
        let next = self.nodes.next_position(at)?;
        let (one, other) = (self.nodes.node(at), self.nodes.node(next));
        let bytes = one.listpack_bytes() + other.listpack_bytes() - LISTPACK_OVERHEAD_BYTES;
        if one.is_plain() || other.is_plain() || self.fill.is_exceeded(bytes, one.count() + other.count()) {
            return None;
        }
        let other = self.nodes.remove(next)?;
        self.nodes.modify(at, |node| node.append(slabs, other));
        Some(at)
    }
}
