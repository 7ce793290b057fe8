//! The graph of an index, which can be saved in chunks and restored while the index changes.
//!
//! A saved graph has no vectors and no labels. It identifies each node by a *fingerprint*, the hash of the
//! node's vector. It is therefore only a hint: a restored index contains exactly the vectors that were
//! inserted, and reuses the links of those that match a saved node.

mod format;
mod restore;
mod save;

pub use format::InvalidGraph;

use self::format::{Header, fingerprint};
use self::restore::{Phase, Restore};
use self::save::Save;
use crate::hnsw::{Graph, LinkOrder};
use crate::storage::Store;
use crate::{Algorithm, VectorParams};

/// The number of nodes that one step frees of a saved graph that cannot be used.
const DISCARDED_NODES_PER_STEP: usize = 256;

/// Without a `restore`, the graph links the first positions of the store, and `step` links the others.
pub(crate) struct IndexGraph {
    graph: Graph,
    params_digest: u64,
    save: Option<Box<Save>>,
    restore: Option<Box<Restore>>,
    /// The number of nodes that were taken from a saved graph.
    pub restored_count: usize,
    /// Set when a saved graph has been freed because it could not be used.
    pub was_discarded: bool,
}

impl IndexGraph {
    /// An empty graph, or `None` if the algorithm needs no graph.
    pub(crate) fn new(params: &VectorParams) -> Option<Self> {
        let Algorithm::Hnsw { m, ef_construction, .. } = params.algorithm else { return None };
        Some(Self {
            graph: Graph::new(m, ef_construction, LinkOrder::Arbitrary),
            params_digest: format::params_digest(params, m, ef_construction),
            save: None,
            restore: None,
            restored_count: 0,
            was_discarded: false,
        })
    }

    /// The graph, if it links all vectors of `store`.
    pub(crate) fn complete(&self, store: &Store) -> Option<&Graph> {
        (self.restore.is_none() && self.graph.len() == store.len()).then_some(&self.graph)
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.graph.memory_bytes() + self.restore.as_deref().map_or(0, Restore::memory_bytes)
    }

    /// Account for the vector that was just appended to `store`.
    pub(crate) fn add_last(&mut self, store: &mut Store) {
        match &mut self.restore {
            Some(restore) if restore.phase == Phase::Matching => restore.match_last(store),
            _ => self.step(store),
        }
    }

    /// Remove the vector at `position` from the graph and from `store`.
    pub(crate) fn remove(&mut self, store: &mut Store, mut position: u32) {
        if let Some(restore) = &mut self.restore {
            restore.remove(store, position);
            // Removals pay for their own repair, so that they cannot outpace it.
            if restore.phase == Phase::Repairing {
                self.step(store);
            }
            return;
        }
        let len = self.graph.len();
        if (position as usize) < len {
            let last = len as u32 - 1;
            if let Some(save) = &mut self.save {
                save.preserve([position, last], |node| fingerprint(store.row(node)));
            }
            self.graph.swap_remove(&store.prefix(len), position);
            if len < store.len() {
                store.swap(position, last);
                position = last;
            }
        }
        store.swap_remove(position);
    }

    /// Do one bounded piece of the work that completes the graph. The first call ends the matching of vectors.
    pub(crate) fn step(&mut self, store: &mut Store) {
        let Some(restore) = &mut self.restore else {
            if self.graph.len() < store.len() {
                self.graph.push(&store.prefix(self.graph.len() + 1));
            }
            return;
        };
        match restore.phase {
            Phase::Matching if restore.is_worth_repairing() => restore.phase = Phase::Repairing,
            Phase::Loading | Phase::Matching => restore.phase = Phase::Discarding,
            Phase::Repairing => {
                if restore.repair_step(&mut self.graph, store, self.save.as_deref_mut()) {
                    (self.restored_count, self.restore) = (self.graph.len(), None);
                }
            }
            Phase::Discarding => {
                if self.free_step(DISCARDED_NODES_PER_STEP) {
                    (self.restore, self.was_discarded) = (None, true);
                    self.graph.clear();
                }
            }
        }
    }

    /// Free about `budget` nodes without any repair. Returns true if none remains.
    pub(crate) fn free_step(&mut self, budget: usize) -> bool {
        self.end_save();
        let len = self.graph.len().saturating_sub(budget);
        self.graph.discard_from(len);
        if let Some(restore) = &mut self.restore {
            restore.truncate(len);
        }
        len == 0
    }

    /// Read the next chunk of a saved graph. It is ignored if the index is already in use.
    pub(crate) fn load_chunk(&mut self, store: &Store, mut chunk: &[u8]) -> Result<(), InvalidGraph> {
        if self.restore.is_none() && store.len() == 0 {
            self.end_save();
            self.restore = Some(Box::new(Restore::new()));
        }
        let Some(restore) = self.restore.as_mut().filter(|restore| restore.phase == Phase::Loading) else {
            return Ok(());
        };
        Header::read(&mut chunk)
            .filter(|header| header.params_digest == self.params_digest)
            .and_then(|header| restore.load(&mut self.graph, store, &header, chunk))
            .ok_or(InvalidGraph)
            .inspect_err(|_| restore.phase = Phase::Discarding)
    }

    /// Start saving the current state. A graph that is being restored is saved with its unmatched nodes.
    pub(crate) fn begin_save(&mut self) {
        self.end_save();
        let is_usable = |restore: &Restore| matches!(restore.phase, Phase::Matching | Phase::Repairing);
        if self.graph.len() > 0 && self.restore.as_deref().is_none_or(is_usable) {
            self.graph.freeze();
            self.save = Some(Box::new(Save::new(self.graph.len() as u32)));
        }
    }

    /// Append the next chunk to `out`. Returns false if no save is in progress.
    pub(crate) fn save_chunk(&mut self, store: &Store, out: &mut Vec<u8>) -> bool {
        let Some(save) = &mut self.save else { return false };
        let fingerprint_of = |node| match &self.restore {
            Some(restore) => restore.fingerprint(node),
            None => fingerprint(store.row(node)),
        };
        if save.write_chunk(&mut self.graph, self.params_digest, store.row_bytes(), fingerprint_of, out) {
            self.end_save();
        }
        true
    }

    pub(crate) fn end_save(&mut self) {
        if self.save.take().is_some() {
            self.graph.thaw();
        }
    }

    /// The memory that only the save in progress needs.
    pub(crate) fn save_bytes(&self) -> usize {
        self.save.as_ref().map_or(0, |save| save.memory_bytes() + self.graph.frozen_bytes())
    }
}
