//! Matches a saved graph with the vectors of a store, which arrive in any order and may change meanwhile.

use std::collections::BTreeSet;

use super::format::{Header, fingerprint, read_node};
use super::save::Save;
use crate::hnsw::{Distances, Graph, Space};
use crate::storage::{Positions, Probe, Rows, Store};

/// The approximate cost of an entry in `Restore::unmatched`.
const ENTRY_BYTES: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Chunks are missing.
    Loading,
    /// Each inserted vector is assigned to a node with its fingerprint, if one is left.
    Matching,
    /// Nodes without a vector are removed, and the other vectors move to the positions of their nodes.
    Repairing,
    /// The saved graph cannot be used, and is being freed.
    Discarding,
}

pub(super) struct Restore {
    pub phase: Phase,
    /// Parallel to the nodes of the graph.
    nodes: Rows<Node>,
    /// The nodes that have never had a vector, by fingerprint.
    unmatched: BTreeSet<(u64, u32)>,
    node_by_label: Positions,
    matched_count: usize,
    /// Each node below `cursor` has its vector at its own position, unless it is in `displaced`.
    cursor: u32,
    displaced: BTreeSet<u32>,
}

#[derive(Clone, Copy, Default)]
struct Node {
    fingerprint: u64,
    label: Option<u32>,
}

impl Restore {
    pub(super) fn new() -> Self {
        Self {
            phase: Phase::Loading,
            nodes: Rows::new(1),
            unmatched: BTreeSet::new(),
            node_by_label: Positions::default(),
            matched_count: 0,
            cursor: 0,
            displaced: BTreeSet::new(),
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.nodes.memory_bytes() + self.unmatched.len() * ENTRY_BYTES + self.node_by_label.memory_bytes()
    }

    pub(super) fn fingerprint(&self, node: u32) -> u64 {
        self.nodes.get(node)[0].fingerprint
    }

    /// Add the nodes of a chunk to `graph`. Returns `None` if the chunk is invalid.
    pub(super) fn load(
        &mut self,
        graph: &mut Graph,
        store: &Store,
        header: &Header,
        mut bytes: &[u8],
    ) -> Option<()> {
        if header.first_node as usize != self.nodes.len() {
            return None;
        }
        let (mut layers, mut remaining) = (Vec::new(), header.first_node..header.node_count);
        while !bytes.is_empty() {
            let (node, fingerprint) = (remaining.next()?, read_node(&mut bytes, &mut layers)?);
            self.nodes.push()[0].fingerprint = fingerprint;
            self.unmatched.insert((fingerprint, node));
            graph.push_linked(&SavedSpace { store, nodes: &self.nodes }, &layers);
        }
        if remaining.is_empty() {
            self.phase = Phase::Matching;
        }
        Some(())
    }

    /// Assign the last vector of `store` to a node with the same fingerprint, if one is left.
    pub(super) fn match_last(&mut self, store: &Store) {
        let position = store.len() as u32 - 1;
        let (label, fingerprint) = (store.label(position), fingerprint(store.row(position)));
        if let Some(&(_, node)) = self.unmatched.range((fingerprint, 0)..=(fingerprint, u32::MAX)).next() {
            self.unmatched.remove(&(fingerprint, node));
            self.nodes.get_mut(node)[0].label = Some(label);
            self.node_by_label.set(label, node);
            self.matched_count += 1;
        }
    }

    /// Remove the vector at `position` from `store`. Its node remains until the repair reaches it.
    pub(super) fn remove(&mut self, store: &mut Store, position: u32) {
        let label = store.label(position);
        if let Some(node) = self.node_by_label.get(label) {
            self.node_by_label.remove(label);
            self.nodes.get_mut(node)[0].label = None;
            self.matched_count -= 1;
            self.displace(node);
        }
        store.swap_remove(position);
        self.displace(store.len() as u32);
    }

    /// Whether at least half of the nodes have a vector. Otherwise, a repair could lower the recall.
    pub(super) fn is_worth_repairing(&self) -> bool {
        self.matched_count * 2 >= self.nodes.len()
    }

    /// Repair the lowest node that needs it. Returns true if `graph` links the first positions of `store`.
    pub(super) fn repair_step(
        &mut self,
        graph: &mut Graph,
        store: &mut Store,
        save: Option<&mut Save>,
    ) -> bool {
        if self.unmatched.pop_last().is_some() {
            return false;
        }
        let node = self.displaced.pop_first().unwrap_or(self.cursor);
        if node as usize >= self.nodes.len() {
            return true;
        }
        self.cursor = self.cursor.max(node + 1);
        let space = SavedSpace { store, nodes: &self.nodes };
        if let Some(position) = space.position(node) {
            store.swap(node, position);
            return false;
        }
        let last = self.nodes.len() as u32 - 1;
        if let Some(save) = save {
            save.preserve([node, last], |node| self.fingerprint(node));
        }
        graph.swap_remove(&space, node);
        if let Some(label) = self.nodes.get(last)[0].label {
            self.node_by_label.set(label, node);
        }
        self.nodes.swap_remove(node);
        self.displace(node);
        false
    }

    /// Free the nodes from `len` on.
    pub(super) fn truncate(&mut self, len: usize) {
        for node in len..self.nodes.len() {
            self.unmatched.pop_last();
            if let Some(label) = self.nodes.get(node as u32)[0].label {
                self.node_by_label.remove(label);
            }
        }
        self.nodes.truncate(len);
    }

    fn displace(&mut self, node: u32) {
        if node < self.cursor {
            self.displaced.insert(node);
        }
    }
}

/// The vectors by saved node. A node without a vector is at the greatest distance from all others, so the
/// repair of the graph links to such a node only as a last resort.
#[derive(Clone, Copy)]
struct SavedSpace<'a> {
    store: &'a Store,
    nodes: &'a Rows<Node>,
}

#[derive(Clone, Copy)]
struct SavedProbe<'a> {
    space: SavedSpace<'a>,
    probe: Option<Probe<'a>>,
}

impl SavedSpace<'_> {
    fn position(&self, node: u32) -> Option<u32> {
        self.store.position(self.nodes.get(node)[0].label?)
    }
}

impl Space for SavedSpace<'_> {
    fn len(&self) -> usize {
        self.nodes.len()
    }

    fn linking_probe(&self, node: u32) -> impl Distances {
        let probe = self.position(node).map(|position| Probe::for_linking(self.store, position));
        SavedProbe { space: *self, probe }
    }
}

impl Distances for SavedProbe<'_> {
    fn distance(&self, node: u32) -> f64 {
        self.probe
            .zip(self.space.position(node))
            .map_or(f64::MAX, |(probe, position)| probe.distance(position))
    }

    fn for_each_distance(&self, nodes: &[u32], mut visit: impl FnMut(u32, f64)) {
        nodes.iter().for_each(|&node| visit(node, self.distance(node)));
    }
}
