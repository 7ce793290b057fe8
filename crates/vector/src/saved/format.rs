//! The encoding of a saved graph. All numbers are little-endian.
//!
//! A chunk is a [`Header`] followed by nodes. A node has its fingerprint (`u64`) and its number of layers (`u8`).
//! For each layer from the bottom up, it then has a count (`u16`) and that many links (`u32`). Links are
//! bidirectional, so only those to earlier nodes are stored. The caller adds a version and a checksum.

use std::fmt;

use pycluster_hashing::murmur64a;

use crate::VectorParams;
use crate::hnsw::{Graph, LEVEL_MAX};
use crate::vector::split_row;

/// A chunk of a saved graph is malformed, out of sequence, or for an index with other parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidGraph;

impl fmt::Display for InvalidGraph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a saved vector graph is incomplete or does not match the index's definition")
    }
}

impl std::error::Error for InvalidGraph {}

pub(super) struct Header {
    pub params_digest: u64,
    /// The number of nodes in the complete graph.
    pub node_count: u32,
    pub first_node: u32,
}

impl Header {
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.extend(self.params_digest.to_le_bytes());
        out.extend(self.node_count.to_le_bytes());
        out.extend(self.first_node.to_le_bytes());
    }

    pub(super) fn read(bytes: &mut &[u8]) -> Option<Self> {
        Some(Self {
            params_digest: u64::from_le_bytes(take(bytes)?),
            node_count: u32::from_le_bytes(take(bytes)?),
            first_node: u32::from_le_bytes(take(bytes)?),
        })
    }
}

/// The hash of the parameters that determine the links.
pub(super) fn params_digest(params: &VectorParams, m: usize, ef_construction: usize) -> u64 {
    let (element_type, metric) = (params.element_type.name(), params.metric.name());
    murmur64a(format!("{element_type} {} {metric} {m} {ef_construction}", params.dimensions).as_bytes(), 0)
}

/// The hash of a row's elements.
pub(super) fn fingerprint(row: &[u8]) -> u64 {
    murmur64a(split_row(row).0, 0)
}

/// Append `node`, which must be the next node of the frozen `graph`.
pub(super) fn write_node(graph: &mut Graph, node: u32, fingerprint: u64, out: &mut Vec<u8>) {
    out.extend(fingerprint.to_le_bytes());
    let layer_count_at = out.len();
    out.push(0);
    graph.read_frozen(node, |links| {
        out[layer_count_at] += 1;
        let earlier = links.iter().filter(|&&link| link < node);
        out.extend((earlier.clone().count() as u16).to_le_bytes());
        earlier.for_each(|link| out.extend(link.to_le_bytes()));
    });
}

/// Read a node into `layers`, and return its fingerprint. The links are not validated.
pub(super) fn read_node(bytes: &mut &[u8], layers: &mut Vec<Vec<u32>>) -> Option<u64> {
    let fingerprint = u64::from_le_bytes(take(bytes)?);
    let layer_count = usize::from(u8::from_le_bytes(take(bytes)?));
    if !(1..=LEVEL_MAX + 1).contains(&layer_count) {
        return None;
    }
    layers.resize_with(layer_count, Vec::new);
    for links in layers {
        let count = usize::from(u16::from_le_bytes(take(bytes)?));
        let (encoded, _) = bytes.split_off(..count * size_of::<u32>())?.as_chunks();
        links.clear();
        links.extend(encoded.iter().copied().map(u32::from_le_bytes));
    }
    Some(fingerprint)
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}
