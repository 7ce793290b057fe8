//! Writes a graph in chunks, as it was when the save began.

use std::collections::BTreeMap;
use std::ops::Range;

use super::format::{Header, write_node};
use crate::hnsw::Graph;

/// A chunk ends once it has this size, or once its vectors have `HASHED_BYTES_MAX`. Either takes about 0.1 ms.
const CHUNK_BYTES: usize = 16 << 10;
const HASHED_BYTES_MAX: usize = 256 << 10;
/// The approximate cost of an entry in `Save::fingerprints`.
const ENTRY_BYTES: usize = 24;

pub(super) struct Save {
    unwritten: Range<u32>,
    /// The original fingerprints of the unwritten nodes that were removed or moved.
    fingerprints: BTreeMap<u32, u64>,
}

impl Save {
    pub(super) fn new(node_count: u32) -> Self {
        Self { unwritten: 0..node_count, fingerprints: BTreeMap::new() }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.fingerprints.len() * ENTRY_BYTES
    }

    /// Record the fingerprints of a node that is about to be removed, and of the node that replaces it.
    pub(super) fn preserve(&mut self, nodes: [u32; 2], fingerprint_of: impl Fn(u32) -> u64) {
        for node in nodes.into_iter().filter(|node| self.unwritten.contains(node)) {
            self.fingerprints.entry(node).or_insert_with(|| fingerprint_of(node));
        }
    }

    /// Append the next chunk of the frozen `graph` to `out`. Returns true if it is the last one.
    pub(super) fn write_chunk(
        &mut self,
        graph: &mut Graph,
        params_digest: u64,
        row_bytes: usize,
        fingerprint_of: impl Fn(u32) -> u64,
        out: &mut Vec<u8>,
    ) -> bool {
        let end = out.len() + CHUNK_BYTES;
        Header { params_digest, node_count: self.unwritten.end, first_node: self.unwritten.start }.write(out);
        for node in self.unwritten.by_ref().take(HASHED_BYTES_MAX.div_ceil(row_bytes)) {
            let fingerprint = self.fingerprints.remove(&node).unwrap_or_else(|| fingerprint_of(node));
            write_node(graph, node, fingerprint, out);
            if out.len() >= end {
                break;
            }
        }
        self.unwritten.is_empty()
    }
}
