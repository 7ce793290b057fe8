//! A hierarchical navigable small world graph over the positions of a [`Space`].
//!
//! Source: Malkov and Yashunin, "Efficient and robust approximate nearest neighbor search using Hierarchical
//! Navigable Small World graphs" (2016). Unlike in the paper, every link is bidirectional. A node therefore
//! knows all nodes that refer to it, and can be removed or moved without a tombstone or a sweep.

mod frozen;
mod insert;
mod layer;
mod remove;
mod search;

pub(crate) use insert::LEVEL_MAX;
pub(crate) use layer::LinkOrder;
pub(crate) use search::{Search, Stop};

use self::frozen::Frozen;
use self::layer::Layer;

/// The vectors that a graph links, at the positions `0..len`.
pub(crate) trait Space {
    fn len(&self) -> usize;

    /// The distances by which the links of `position` are chosen. The distance to an equal vector is 0.
    fn linking_probe(&self, position: u32) -> impl Distances;
}

/// The distances from one vector to the vectors of a [`Space`]. They are always finite.
pub(crate) trait Distances: Copy {
    fn distance(&self, position: u32) -> f64;

    /// Call `visit` with each of `positions` and its distance, while the following vectors load.
    fn for_each_distance(&self, positions: &[u32], visit: impl FnMut(u32, f64));

    /// Remove the positions that a cheap estimate places beyond the distance `bound`, if there is such an estimate.
    #[inline]
    fn discard_distant(&self, _positions: &mut Vec<u32>, _bound: f64) {}
}

#[derive(Clone)]
pub(crate) struct Graph {
    /// The bottom layer, which has all nodes, and then the non-empty upper layers.
    layers: Vec<Layer>,
    /// The views of the layers that were removed while the graph is frozen, from the top layer down.
    removed_layers: Vec<Frozen>,
    m: usize,
    ef_construction: usize,
    link_order: LinkOrder,
    insertion_count: u64,
}

impl Graph {
    pub(crate) fn new(m: usize, ef_construction: usize, link_order: LinkOrder) -> Self {
        Self {
            layers: vec![Layer::bottom(2 * m, link_order)],
            removed_layers: Vec::new(),
            m,
            ef_construction,
            link_order,
            insertion_count: 0,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.layers[0].len()
    }

    /// Remove all nodes at once.
    pub(crate) fn clear(&mut self) {
        *self = Self::new(self.m, self.ef_construction, self.link_order);
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.layers.iter().map(Layer::memory_bytes).sum::<usize>()
            + self.layers.capacity() * size_of::<Layer>()
    }

    /// Free the nodes from position `len` on, without any repair. The graph cannot be searched afterwards.
    pub(crate) fn discard_from(&mut self, len: usize) {
        self.layers.iter_mut().for_each(|layer| layer.discard_from(len));
    }

    /// The index of the highest layer.
    pub(crate) fn top_level(&self) -> usize {
        self.layers.len() - 1
    }

    /// The links of `node` in each of its layers, from the bottom layer up.
    pub(crate) fn links(&self, node: u32) -> impl Iterator<Item = &[u32]> {
        self.layers.iter().take_while(move |layer| layer.contains(node)).map(move |layer| layer.links(node))
    }

    /// The node at which searches start.
    fn entry_point(&self) -> Option<u32> {
        self.layers.last()?.first_node()
    }

    /// Panics unless all links are bidirectional and each layer is a subset of the layer below it. Returns
    /// the number of nodes that cannot be reached in the bottom layer.
    #[cfg(test)]
    pub(crate) fn check(&self, len: usize) -> usize {
        for (level, layer) in self.layers.iter().enumerate() {
            assert!(!layer.contains(len as u32) && (level == 0 || layer.first_node().is_some()));
            for node in (0..len as u32).filter(|&node| layer.contains(node)) {
                assert!(self.layers[..level].iter().all(|lower| lower.contains(node)));
                for &other in layer.links(node) {
                    assert_ne!(other, node);
                    assert_eq!(layer.links(other).iter().filter(|&&back| back == node).count(), 1);
                }
            }
        }
        let mut is_reached = vec![false; len];
        let mut pending = Vec::from_iter(self.entry_point());
        while let Some(node) = pending.pop() {
            if !std::mem::replace(&mut is_reached[node as usize], true) {
                pending.extend(self.layers[0].links(node));
            }
        }
        is_reached.iter().filter(|&&reached| !reached).count()
    }
}
