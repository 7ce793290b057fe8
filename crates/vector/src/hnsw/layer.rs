//! One layer of the graph: nodes with a bounded number of bidirectional links.

use std::collections::BTreeMap;

use super::frozen::Frozen;
use crate::kernels::prefetch;
use crate::storage::Rows;

/// The approximate cost of an entry in a half-full B-tree, with the allocator's header for its row.
pub(super) const TREE_ENTRY_BYTES: usize = 56;

/// The order of each node's links, which influences later changes of the graph.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LinkOrder {
    Arbitrary,
    /// A graph that is rebuilt from its links behaves exactly like the original.
    Ascending,
}

#[derive(Clone)]
pub(super) struct Layer {
    nodes: Nodes,
    degree_max: usize,
    link_order: LinkOrder,
    pub frozen: Option<Frozen>,
}

/// Each node has a row with its degree, followed by space for `degree_max` links.
#[derive(Clone)]
enum Nodes {
    Dense(Rows<u32>),
    Sparse(BTreeMap<u32, Box<[u32]>>),
}

impl Nodes {
    fn links(&self, node: u32) -> Option<&[u32]> {
        let row = match self {
            Self::Dense(rows) => ((node as usize) < rows.len()).then(|| rows.get(node))?,
            Self::Sparse(rows) => rows.get(&node)?,
        };
        Some(&row[1..=row[0] as usize])
    }
}

impl Layer {
    /// A layer for all positions.
    pub(super) fn bottom(degree_max: usize, link_order: LinkOrder) -> Self {
        Self { nodes: Nodes::Dense(Rows::new(1 + degree_max)), degree_max, link_order, frozen: None }
    }

    /// A layer for a small share of the positions.
    pub(super) fn upper(degree_max: usize, link_order: LinkOrder) -> Self {
        Self { nodes: Nodes::Sparse(BTreeMap::new()), degree_max, link_order, frozen: None }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        match &self.nodes {
            Nodes::Dense(rows) => rows.memory_bytes(),
            Nodes::Sparse(rows) => rows.len() * (TREE_ENTRY_BYTES + (1 + self.degree_max) * size_of::<u32>()),
        }
    }

    pub(super) fn len(&self) -> usize {
        match &self.nodes {
            Nodes::Dense(rows) => rows.len(),
            Nodes::Sparse(rows) => rows.len(),
        }
    }

    pub(super) fn first_node(&self) -> Option<u32> {
        match &self.nodes {
            Nodes::Dense(rows) => (rows.len() > 0).then_some(0),
            Nodes::Sparse(rows) => rows.keys().next().copied(),
        }
    }

    pub(super) fn contains(&self, node: u32) -> bool {
        match &self.nodes {
            Nodes::Dense(rows) => (node as usize) < rows.len(),
            Nodes::Sparse(rows) => rows.contains_key(&node),
        }
    }

    #[inline]
    pub(super) fn links(&self, node: u32) -> &[u32] {
        let row = match &self.nodes {
            Nodes::Dense(rows) => rows.get(node),
            Nodes::Sparse(rows) => &rows[&node],
        };
        &row[1..=row[0] as usize]
    }

    #[inline]
    pub(super) fn prefetch_links(&self, node: u32) {
        if let Nodes::Dense(rows) = &self.nodes {
            prefetch(rows.get(node));
        }
    }

    /// The number of links that `node` can still accept.
    pub(super) fn spare_links(&self, node: u32) -> usize {
        self.degree_max - self.links(node).len()
    }

    /// The degree that a node needs to be found reliably.
    pub(super) fn degree_min(&self) -> usize {
        self.degree_max.div_ceil(4).min(16)
    }

    /// Add a node without links. It must have the highest position.
    pub(super) fn push(&mut self, node: u32) {
        self.preserve(node);
        match &mut self.nodes {
            Nodes::Dense(rows) => _ = rows.push(),
            Nodes::Sparse(rows) => _ = rows.insert(node, vec![0; 1 + self.degree_max].into()),
        }
    }

    /// Link two nodes that are not linked yet and both have a spare link.
    pub(super) fn link(&mut self, a: u32, b: u32) {
        for (from, to) in [(a, b), (b, a)] {
            let row = self.row_mut(from);
            row[0] += 1;
            row[row[0] as usize] = to;
            self.restore_order(from);
        }
    }

    pub(super) fn unlink(&mut self, a: u32, b: u32) {
        for (from, to) in [(a, b), (b, a)] {
            let index = self.index_in_row(from, to);
            let row = self.row_mut(from);
            row[index] = row[row[0] as usize];
            row[0] -= 1;
            self.restore_order(from);
        }
    }

    /// Remove `node`, which has no links, and give its position to `last`. Either may be absent from this layer.
    pub(super) fn swap_remove(&mut self, node: u32, last: u32) {
        self.preserve(node);
        self.preserve(last);
        if self.contains(last) {
            for neighbour in self.links(last).to_vec() {
                let index = self.index_in_row(neighbour, last);
                self.row_mut(neighbour)[index] = node;
                self.restore_order(neighbour);
            }
        }
        match &mut self.nodes {
            Nodes::Dense(rows) => rows.swap_remove(node),
            Nodes::Sparse(rows) => {
                rows.remove(&node);
                if let Some(row) = rows.remove(&last) {
                    rows.insert(node, row);
                }
            }
        }
    }

    /// Free the nodes from position `len` on, and leave the links to them dangling.
    pub(super) fn discard_from(&mut self, len: usize) {
        match &mut self.nodes {
            Nodes::Dense(rows) => rows.truncate(len),
            Nodes::Sparse(rows) => drop(rows.split_off(&(len as u32))),
        }
    }

    /// Call `visit` with the links that `node` had when the layer was frozen, if it was in the layer.
    pub(super) fn read_frozen(&mut self, node: u32, visit: &mut impl FnMut(&[u32])) {
        if let Some(frozen) = &mut self.frozen {
            frozen.read_next(self.nodes.links(node), visit);
        }
    }

    /// The copy-on-write hook, which runs before `node` is added, changed or removed.
    #[inline]
    fn preserve(&mut self, node: u32) {
        if let Some(frozen) = &mut self.frozen {
            frozen.preserve(node, self.nodes.links(node));
        }
    }

    #[inline]
    fn restore_order(&mut self, node: u32) {
        if self.link_order == LinkOrder::Ascending {
            let row = self.row_mut(node);
            let degree = row[0] as usize;
            // At most one link is out of order, and the stable sort makes use of the sorted runs.
            row[1..=degree].sort();
        }
    }

    fn index_in_row(&self, from: u32, to: u32) -> usize {
        1 + self.links(from).iter().position(|&link| link == to).expect("links are bidirectional")
    }

    fn row_mut(&mut self, node: u32) -> &mut [u32] {
        self.preserve(node);
        match &mut self.nodes {
            Nodes::Dense(rows) => rows.get_mut(node),
            Nodes::Sparse(rows) => rows.get_mut(&node).expect("links stay within their layer"),
        }
    }
}
