//! Greedy descent through the upper layers, and beam search within one layer.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::layer::Layer;
use super::{Distances, Graph};
use crate::ranking::{Nearest, Ranked};

/// The number of distances after which a search calls `keep_going`.
const REPORT_INTERVAL: usize = 256;

/// The reason why a search ended without a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    Interrupted,
    /// The search exceeded `distances_max`.
    TooExpensive,
}

/// The parameters of a beam search.
pub(crate) struct Search<'a, P> {
    pub probe: P,
    /// The number of nodes in the graph.
    pub len: usize,
    /// The number of nearest accepted nodes that the search retains.
    pub ef: usize,
    /// All nodes within this distance are explored and returned, even if there are more than `ef`.
    pub reach: f64,
    /// Whether a position may be returned. The search passes through the other nodes.
    pub accepts: Option<&'a dyn Fn(u32) -> bool>,
    pub distances_max: usize,
}

impl Graph {
    /// The positions that `search` finds, nearest first.
    pub(crate) fn search(
        &self,
        search: &Search<'_, impl Distances>,
        keep_going: &mut dyn FnMut(usize) -> bool,
    ) -> Result<Vec<Ranked>, Stop> {
        match self.descend(&search.probe) {
            Some(start) => search.run(&self.layers[0], start, keep_going),
            None => Ok(Vec::new()),
        }
    }

    /// The node at which a search in the bottom layer starts, or `None` if the graph is empty.
    fn descend(&self, probe: &impl Distances) -> Option<Ranked> {
        let entry_point = self.entry_point()?;
        let mut nearest = Ranked::new(entry_point, probe.distance(entry_point));
        for layer in self.layers.iter().skip(1).rev() {
            loop {
                let current = nearest;
                probe.for_each_distance(layer.links(current.id), |node, distance| {
                    if distance < nearest.distance() {
                        nearest = Ranked::new(node, distance);
                    }
                });
                if nearest == current {
                    break;
                }
            }
        }
        Some(nearest)
    }
}

impl<P: Distances> Search<'_, P> {
    pub(super) fn run(
        &self,
        layer: &Layer,
        start: Ranked,
        keep_going: &mut dyn FnMut(usize) -> bool,
    ) -> Result<Vec<Ranked>, Stop> {
        let mut visited = Visited::new(self.len);
        let mut beam = Beam::new(self.ef);
        let mut unvisited = Vec::new();
        let (mut distance_count, mut reported_count) = (1, 0);
        visited.insert(start.id);
        beam.offer(self, start.id, start.distance());
        while let Some(node) = beam.next_to_expand(self.reach) {
            visited.select_new(layer.links(node), &mut unvisited);
            if let Some(Reverse(next)) = beam.frontier.peek() {
                layer.prefetch_links(next.id);
            }
            distance_count += unvisited.len();
            self.probe.discard_distant(&mut unvisited, beam.nearest.bound().max(self.reach));
            self.probe.for_each_distance(&unvisited, |node, distance| beam.offer(self, node, distance));
            if distance_count - reported_count >= REPORT_INTERVAL {
                if !keep_going(distance_count - reported_count) {
                    return Err(Stop::Interrupted);
                }
                if distance_count > self.distances_max {
                    return Err(Stop::TooExpensive);
                }
                reported_count = distance_count;
            }
        }
        if keep_going(distance_count - reported_count) {
            Ok(beam.into_sorted())
        } else {
            Err(Stop::Interrupted)
        }
    }
}

/// The state of a beam search.
struct Beam {
    /// The nodes whose links have not been followed yet.
    frontier: BinaryHeap<Reverse<Ranked>>,
    nearest: Nearest,
    within_reach: Vec<Ranked>,
}

impl Beam {
    fn new(ef: usize) -> Self {
        Self { frontier: BinaryHeap::with_capacity(256), nearest: Nearest::new(ef), within_reach: Vec::new() }
    }

    #[inline]
    fn offer(&mut self, search: &Search<'_, impl Distances>, node: u32, distance: f64) {
        // A tie with the bound is rejected, or the search would visit every copy of a frequent vector.
        if distance >= self.nearest.bound() && distance > search.reach {
            return;
        }
        let ranked = Ranked::new(node, distance);
        self.frontier.push(Reverse(ranked));
        if search.accepts.is_none_or(|accepts| accepts(node)) {
            self.nearest.offer(ranked);
            if distance <= search.reach {
                self.within_reach.push(ranked);
            }
        }
    }

    #[inline]
    fn next_to_expand(&mut self, reach: f64) -> Option<u32> {
        let Reverse(next) = self.frontier.pop()?;
        (next.distance() <= self.nearest.bound().max(reach)).then_some(next.id)
    }

    fn into_sorted(mut self) -> Vec<Ranked> {
        let nearest = self.nearest.into_sorted();
        if self.within_reach.len() <= nearest.len() {
            return nearest;
        }
        self.within_reach.sort_unstable();
        self.within_reach
    }
}

/// One bit per node. Clearing it takes about 5 microseconds per million nodes.
struct Visited(Vec<u64>);

impl Visited {
    fn new(len: usize) -> Self {
        Self(vec![0; len.div_ceil(64)])
    }

    /// Returns true if `node` had not been visited.
    #[inline]
    fn insert(&mut self, node: u32) -> bool {
        let (word, bit) = (&mut self.0[node as usize / 64], 1 << (node % 64));
        let is_new = *word & bit == 0;
        *word |= bit;
        is_new
    }

    /// Mark `nodes` as visited, and replace the contents of `new` with those that had not been visited.
    #[inline]
    fn select_new(&mut self, nodes: &[u32], new: &mut Vec<u32>) {
        new.resize(nodes.len(), 0);
        let mut count = 0;
        // This loop has no branch on the outcome, which is unpredictable.
        for &node in nodes {
            new[count] = node;
            count += usize::from(self.insert(node));
        }
        new.truncate(count);
    }
}
