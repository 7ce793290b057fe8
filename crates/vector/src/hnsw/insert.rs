//! Insertion of a node, and the choice of its links.

use pycluster_hashing::Rng;

use super::layer::Layer;
use super::{Distances, Graph, Search, Space};
use crate::ranking::Ranked;

pub(crate) const LEVEL_MAX: usize = 24;
/// The beam width in the layers above a new node. A greedy descent often misses the node's cluster, which then
/// grows in separate parts with few links between them.
const DESCENT_EF: usize = 16;

impl Graph {
    /// Add the last vector of `store` to the graph.
    pub(crate) fn push(&mut self, store: &impl Space) {
        self.insertion_count += 1;
        self.push_at_level(store, self.draw_level(self.insertion_count), self.ef_construction);
    }

    /// Add the last vector of `store` to the layers up to `level`, with the best of `ef` candidates as links.
    pub(crate) fn push_at_level(&mut self, store: &impl Space, mut level: usize, ef: usize) {
        let node = store.len() as u32 - 1;
        let candidates = self.find_candidates(store, node, level, ef.max(self.m));
        // Duplicates stay in the bottom layer. In an upper layer, they would form a plateau that stops the
        // greedy descent.
        if candidates.first().is_some_and(|bottom| bottom[0].distance() == 0.0) {
            level = 0;
        }
        self.add_layers(level);
        for (index, layer) in self.layers[..=level].iter_mut().enumerate() {
            layer.push(node);
            let Some(candidates) = candidates.get(index) else { continue };
            for neighbour in select_neighbours(store, candidates, layer.degree_min(), self.m) {
                if layer.spare_links(node) > 0 && !layer.links(node).contains(&neighbour) {
                    connect(layer, store, node, neighbour);
                }
            }
        }
    }

    /// Add the last vector of `store` with known links to earlier nodes: one list per layer, from the bottom
    /// layer up. A link is dropped if it is invalid or if either end is full.
    pub(crate) fn push_linked(&mut self, store: &impl Space, links: &[Vec<u32>]) {
        let node = store.len() as u32 - 1;
        self.insertion_count += 1;
        self.add_layers(links.len() - 1);
        for (layer, targets) in self.layers.iter_mut().zip(links) {
            layer.push(node);
            let mut full_target = None;
            for &target in targets {
                if target >= node || !layer.contains(target) || layer.links(node).contains(&target) {
                    continue;
                }
                if layer.spare_links(target) == 0 {
                    full_target = Some(target);
                } else if layer.spare_links(node) > 0 {
                    layer.link(node, target);
                }
            }
            if let Some(target) = full_target.filter(|_| layer.links(node).is_empty()) {
                connect(layer, store, node, target);
            }
        }
    }

    fn add_layers(&mut self, level: usize) {
        while self.layers.len() <= level {
            self.layers.push(Layer::upper(self.m, self.link_order));
        }
    }

    /// The highest layer of the node with this sequence number. Each layer has one in `m` of the nodes of the
    /// layer below it.
    pub(crate) fn draw_level(&self, sequence_number: u64) -> usize {
        let bits = Rng::output_at(sequence_number);
        ((u64::MAX / bits.max(1)).ilog(self.m as u64) as usize).min(LEVEL_MAX)
    }

    /// The nodes nearest to `node` in each existing layer up to `level`, from the bottom layer up.
    fn find_candidates(&self, store: &impl Space, node: u32, level: usize, ef: usize) -> Vec<Vec<Ranked>> {
        let search = Search {
            probe: store.linking_probe(node),
            len: store.len(),
            ef,
            reach: f64::NEG_INFINITY,
            accepts: None,
            distances_max: usize::MAX,
        };
        let Some(entry_point) = self.entry_point() else { return Vec::new() };
        let mut start = Ranked::new(entry_point, search.probe.distance(entry_point));
        let mut candidates = Vec::new();
        for (index, layer) in self.layers.iter().enumerate().rev() {
            let ef = if index > level { DESCENT_EF } else { search.ef };
            let found =
                Search { ef, ..search }.run(layer, start, &mut |_| true).expect("the search has no limit");
            start = found[0];
            if index <= level {
                candidates.push(found);
            }
        }
        candidates.reverse();
        candidates
    }
}

/// Choose up to `count_max` of the sorted `candidates`, so that the links point in different directions.
///
/// A candidate is skipped if it is nearer to a chosen candidate than to the new node, or equal to a chosen
/// one. The nearest skipped candidates are added if fewer than `count_min` remain.
fn select_neighbours(
    store: &impl Space,
    candidates: &[Ranked],
    count_min: usize,
    count_max: usize,
) -> Vec<u32> {
    let (mut chosen, mut skipped) = (Vec::new(), Vec::new());
    for candidate in candidates {
        let probe = store.linking_probe(candidate.id);
        let limit = candidate.distance().max(f64::MIN_POSITIVE);
        if chosen.iter().any(|&other| probe.distance(other) < limit) {
            skipped.push(candidate.id);
        } else {
            chosen.push(candidate.id);
            if chosen.len() == count_max {
                break;
            }
        }
    }
    chosen.extend(skipped.iter().take(count_min.saturating_sub(chosen.len())));
    chosen
}

/// Link `node`, which has a spare link, to `target`. Returns false if `target` cannot accept the link.
///
/// A full `target` gives up one link, but only if the two ends remain connected through a common neighbour.
/// Adding a link therefore never splits a layer. It always succeeds if `node` has two spare links.
pub(super) fn connect(layer: &mut Layer, store: &impl Space, node: u32, target: u32) -> bool {
    if layer.spare_links(target) > 0 {
        layer.link(node, target);
        return true;
    }
    let mut neighbours = Vec::with_capacity(layer.links(target).len());
    store.linking_probe(target).for_each_distance(layer.links(target), |neighbour, distance| {
        layer.prefetch_links(neighbour);
        neighbours.push(Ranked::new(neighbour, distance));
    });
    neighbours.sort_unstable_by(|a, b| b.cmp(a));

    if let Some(redundant) =
        neighbours.iter().find(|&&neighbour| has_detour(layer, store, target, node, neighbour))
    {
        layer.unlink(target, redundant.id);
        layer.link(node, target);
        return true;
    }
    for farthest in neighbours.iter().map(|neighbour| neighbour.id) {
        let probe = store.linking_probe(farthest);
        let others = layer.links(target).iter().copied().filter(|&other| layer.spare_links(other) > 0);
        let bridge = others
            .chain((layer.spare_links(node) > 1).then_some(node))
            .filter(|&other| other != farthest)
            .min_by_key(|&other| Ranked::new(other, probe.distance(other)));
        if let Some(bridge) = bridge {
            layer.unlink(target, farthest);
            if !layer.links(farthest).contains(&bridge) {
                layer.link(farthest, bridge);
            }
            layer.link(node, target);
            return true;
        }
    }
    false
}

/// Whether `neighbour` can spare its link to `target`, because it has a link that is no longer than that one
/// to `node` or to another neighbour of `target`.
fn has_detour(layer: &Layer, store: &impl Space, target: u32, node: u32, neighbour: Ranked) -> bool {
    let (links, target_links) = (layer.links(neighbour.id), layer.links(target));
    let probe = store.linking_probe(neighbour.id);
    let is_common = |other: u32| other == node || target_links.contains(&other);
    links.len() > layer.degree_min()
        && links.iter().any(|&other| is_common(other) && probe.distance(other) <= neighbour.distance())
}
