//! A point-in-time view of a graph that continues to change, using copy-on-write per node and layer.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Graph;
use super::layer::TREE_ENTRY_BYTES;

/// The original links of the nodes of one layer that have changed, but have not been read yet.
#[derive(Clone)]
pub(super) struct Frozen {
    unread: Range<u32>,
    /// `None` stands for a node that was not in the layer.
    originals: BTreeMap<u32, Option<Box<[u32]>>>,
    link_count: usize,
}

impl Frozen {
    /// Record the `links` of `node` before they change, unless that has been done or is no longer needed.
    pub(super) fn preserve(&mut self, node: u32, links: Option<&[u32]>) {
        if self.unread.contains(&node) {
            self.originals.entry(node).or_insert_with(|| {
                self.link_count += links.map_or(0, <[u32]>::len);
                links.map(Box::from)
            });
        }
    }

    /// Call `visit` with the original links of the next node, if it was in the layer.
    pub(super) fn read_next(&mut self, current: Option<&[u32]>, visit: &mut impl FnMut(&[u32])) {
        let Some(node) = self.unread.next() else { return };
        match self.originals.remove(&node) {
            Some(Some(links)) => {
                self.link_count -= links.len();
                visit(&links);
            }
            Some(None) => {}
            None => current.into_iter().for_each(visit),
        }
    }

    fn memory_bytes(&self) -> usize {
        self.originals.len() * TREE_ENTRY_BYTES + self.link_count * size_of::<u32>()
    }
}

impl Graph {
    /// Start a view of the current links, which `read_frozen` returns in the order of the nodes.
    pub(crate) fn freeze(&mut self) {
        self.thaw();
        let frozen = Frozen { unread: 0..self.len() as u32, originals: BTreeMap::new(), link_count: 0 };
        self.layers.iter_mut().for_each(|layer| layer.frozen = Some(frozen.clone()));
    }

    /// End the view.
    pub(crate) fn thaw(&mut self) {
        self.layers.iter_mut().for_each(|layer| layer.frozen = None);
        self.removed_layers = Vec::new();
    }

    /// Call `visit` with the links that `node` had in each of its layers, from the bottom layer up. `node` must
    /// be the first node that has not been read.
    pub(crate) fn read_frozen(&mut self, node: u32, mut visit: impl FnMut(&[u32])) {
        self.layers.iter_mut().for_each(|layer| layer.read_frozen(node, &mut visit));
        self.removed_layers.iter_mut().rev().for_each(|frozen| frozen.read_next(None, &mut visit));
    }

    /// The memory that only the view needs.
    pub(crate) fn frozen_bytes(&self) -> usize {
        let present = self.layers.iter().filter_map(|layer| layer.frozen.as_ref());
        present.chain(&self.removed_layers).map(Frozen::memory_bytes).sum()
    }
}
