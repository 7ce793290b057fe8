//! Removal of list elements.

use pycluster_memory::SlabAllocator;

use super::directory::{NodeDirectory, Position};
use super::element::EncodedElement;
use super::{End, List};

impl List {
    /// Removes `count` elements starting at `start`. The range must be within the list.
    ///
    /// Returns the fully removed nodes as a separate list that the caller must free. Freeing ten million
    /// elements inline would block for too long.
    pub fn remove_range(&mut self, slabs: &mut SlabAllocator, start: usize, count: usize) -> List {
        let mut taken = NodeDirectory::default();
        if count > 0 {
            let end = start + count;
            let (first, first_index) = self.nodes.find(start);
            let in_first = (self.nodes.node(first).count() - first_index).min(count);
            if in_first == count {
                self.remove_in_node(slabs, first, first_index, count);
            } else {
                // Work from back to front, so that earlier positions stay valid.
                let range_end = (end < self.len()).then(|| self.nodes.find(end));
                if let Some((last, last_index)) = range_end
                    && last_index > 0
                {
                    self.nodes.modify(last, |node| node.remove(slabs, 0, last_index));
                }
                let from = if first_index == 0 {
                    Some(first)
                } else {
                    self.nodes.modify(first, |node| node.remove(slabs, first_index, in_first));
                    self.nodes.next_position(first)
                };
                if let Some(from) = from {
                    taken = self.nodes.take_between(from, range_end.map(|(last, _)| last));
                }
            }
        }
        List { nodes: taken, ..*self }
    }

    fn remove_in_node(&mut self, slabs: &mut SlabAllocator, at: Position, index: usize, count: usize) {
        if count < self.nodes.node(at).count() {
            self.nodes.modify(at, |node| node.remove(slabs, index, count));
        } else if let Some(node) = self.nodes.remove(at) {
            node.free(slabs);
        }
    }

    /// Removes up to `limit` elements equal to `value`, starting at the end `from`. Returns the number
    /// removed.
    pub fn remove_equal(
        &mut self,
        slabs: &mut SlabAllocator,
        value: &[u8],
        from: End,
        limit: usize,
    ) -> usize {
        let value = EncodedElement::new(value);
        let mut remaining = limit;
        let mut next = self.end_position(from);
        while let Some(at) = next
            && remaining > 0
        {
            let equal = self.nodes.node(at).count_equal(&value);
            let removed = equal.min(remaining);
            let skip = if from == End::Left { 0 } else { equal - removed };
            remaining -= removed;
            next = match from {
                End::Left => self.nodes.next_position(at),
                End::Right => self.nodes.previous_position(at),
            };
            if removed > 0 {
                self.nodes.modify(at, |node| node.remove_equal(slabs, &value, skip, removed));
            }
            if self.nodes.node(at).count() == 0
                && let Some(node) = self.nodes.remove(at)
            {
                node.free(slabs);
                if from == End::Left {
                    next = self.nodes.position_at_or_after(at);
                }
            }
        }
        limit - remaining
    }
}
