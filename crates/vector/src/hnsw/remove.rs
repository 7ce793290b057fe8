//! Removal of a node, and the repair of the gap that it leaves.

use super::insert::connect;
use super::layer::Layer;
use super::{Distances, Graph, Space};
use crate::ranking::Ranked;

/// Each orphan is paired with at most this many later ones, which bounds the repair if `M` is large.
const PARTNERS_MAX: usize = 32;

impl Graph {
    /// Remove `node` and move the last node to its position. The caller then does the same in `store`.
    pub(crate) fn swap_remove(&mut self, store: &impl Space, node: u32) {
        for layer in &mut self.layers {
            if layer.contains(node) {
                let orphans = layer.links(node).to_vec();
                orphans.iter().for_each(|&orphan| layer.prefetch_links(orphan));
                orphans.iter().for_each(|&orphan| layer.unlink(node, orphan));
                repair(layer, store, &orphans);
            }
            layer.swap_remove(node, store.len() as u32 - 1);
        }
        while self.layers.len() > 1 && self.entry_point().is_none() {
            self.removed_layers.extend(self.layers.pop().and_then(|layer| layer.frozen));
        }
    }
}

/// Link the former neighbours of a removed node to each other, the nearest pairs first.
///
/// Each orphan regains a link, unless all of its possible links would be redundant.
fn repair(layer: &mut Layer, store: &impl Space, orphans: &[u32]) {
    let pairs = unlinked_pairs(layer, store, orphans);
    let mut has_new_link = vec![false; orphans.len()];

    // First restore connectivity, where the removed node may have been the only path between two orphans.
    let mut groups = Groups::within_two_hops(layer, orphans);
    for &Ranked { id: (i, j), .. } in &pairs {
        if groups.count == 1 {
            break;
        }
        if groups.find(i) != groups.find(j) && join(layer, store, orphans[i], orphans[j]) {
            groups.merge(i, j);
            (has_new_link[i], has_new_link[j]) = (true, true);
        }
    }

    for pair in &pairs {
        let (i, j) = pair.id;
        let (a, b) = (orphans[i], orphans[j]);
        if !(has_new_link[i] && has_new_link[j])
            && layer.spare_links(a) > 0
            && layer.spare_links(b) > 0
            && !layer.links(a).contains(&b)
            && !has_shorter_hops(layer, store, a, b, pair.distance())
        {
            layer.link(a, b);
            (has_new_link[i], has_new_link[j]) = (true, true);
        }
    }
}

/// Whether a common neighbour is nearer to both `a` and `b` than their `distance` from each other.
fn has_shorter_hops(layer: &Layer, store: &impl Space, a: u32, b: u32, distance: f64) -> bool {
    let b_links = layer.links(b);
    layer.links(a).iter().filter(|via| b_links.contains(via)).any(|&via| {
        let probe = store.linking_probe(via);
        probe.distance(a) < distance && probe.distance(b) < distance
    })
}

/// The pairs of indexes into `orphans` that have no link, nearest first.
fn unlinked_pairs(layer: &Layer, store: &impl Space, orphans: &[u32]) -> Vec<Ranked<(usize, usize)>> {
    let mut pairs = Vec::with_capacity(orphans.len() * PARTNERS_MAX.min(orphans.len() / 2));
    for (i, &orphan) in orphans.iter().enumerate() {
        let (probe, links) = (store.linking_probe(orphan), layer.links(orphan));
        for (j, &other) in orphans.iter().enumerate().skip(i + 1).take(PARTNERS_MAX) {
            if !links.contains(&other) {
                pairs.push(Ranked::new((i, j), probe.distance(other)));
            }
        }
    }
    pairs.sort_unstable();
    pairs
}

/// Ensure that `a` and `b` are linked. Returns false if they have no capacity for that.
fn join(layer: &mut Layer, store: &impl Space, a: u32, b: u32) -> bool {
    let (node, target) = if layer.spare_links(a) >= layer.spare_links(b) { (a, b) } else { (b, a) };
    layer.links(a).contains(&b) || (layer.spare_links(node) > 0 && connect(layer, store, node, target))
}

/// A partition of the orphans' indexes into groups that are known to be connected (union-find).
struct Groups {
    parents: Vec<usize>,
    count: usize,
}

impl Groups {
    /// Group the orphans that are linked or have a common neighbour.
    fn within_two_hops(layer: &Layer, orphans: &[u32]) -> Self {
        let mut groups = Self { parents: (0..orphans.len()).collect(), count: orphans.len() };
        for (i, &orphan) in orphans.iter().enumerate() {
            let links = layer.links(orphan);
            (0..i).filter(|&j| links.contains(&orphans[j])).for_each(|j| groups.merge(i, j));
        }
        if groups.count <= 1 {
            return groups;
        }
        let mut reached = Vec::new();
        for (index, orphan) in orphans.iter().enumerate() {
            reached.extend(layer.links(*orphan).iter().map(|&node| (node, index)));
        }
        reached.sort_unstable_by_key(|&(node, _)| node);
        for pair in reached.windows(2).filter(|pair| pair[0].0 == pair[1].0) {
            groups.merge(pair[0].1, pair[1].1);
        }
        groups
    }

    fn find(&mut self, mut index: usize) -> usize {
        while self.parents[index] != index {
            self.parents[index] = self.parents[self.parents[index]];
            index = self.parents[index];
        }
        index
    }

    fn merge(&mut self, a: usize, b: usize) {
        let (a, b) = (self.find(a), self.find(b));
        self.parents[a] = b;
        self.count -= usize::from(a != b);
    }
}
