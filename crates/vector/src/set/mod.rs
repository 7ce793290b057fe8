//! Redis's vector sets: named vectors with optional attributes, searched by cosine similarity.
//!
//! The graph depends only on the sequence of changes, not on the CPU, and a dump preserves it exactly. Replicas
//! therefore stay identical to their primary.

mod dump;
mod elements;
mod filter;
mod projection;
mod quantization;
mod query;
mod signature;
#[cfg(test)]
mod tests;
mod vectors;

use std::fmt;
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};

pub use dump::{Field, Loader, Malformed};
pub use filter::{Expression, ExpressionError};
pub use projection::{PROJECTION_WEIGHTS_MAX, Projection};
pub use quantization::{Embedding, Quantization};
pub use query::{Hit, Query};

use self::elements::Elements;
use self::vectors::Vectors;
use crate::EF_CONSTRUCTION_MAX;
use crate::hnsw::{Distances, Graph, LinkOrder};

pub const DIMENSIONS_MAX: usize = 65_536;
pub const M_MIN: usize = 4;
pub const M_DEFAULT: usize = 16;
pub const M_MAX: usize = 4_096;
/// The graph uses at most this `M`, which bounds the memory of an element and the time of a change.
const GRAPH_M_MAX: usize = 64;
/// The highest level that Redis can load.
const LEVEL_MAX: usize = 16;

static NEXT_SET_ID: AtomicU64 = AtomicU64::new(0);

/// The properties that are fixed when a set is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SetParams {
    /// The number of stored dimensions, from 1 to [`DIMENSIONS_MAX`].
    pub dimensions: usize,
    pub quantization: Quantization,
    /// From [`M_MIN`] to [`M_MAX`].
    pub m: usize,
}

/// A vector set. Its elements have the positions `0..len`, which change when an element is removed or updated.
pub struct VectorSet {
    params: SetParams,
    projection: Option<Projection>,
    elements: Elements,
    vectors: Vectors,
    graph: Graph,
    id: u64,
    insertion_count: u64,
}

impl VectorSet {
    /// An empty set. `projection` must produce `params.dimensions` dimensions.
    pub fn new(params: SetParams, projection: Option<Projection>) -> Self {
        Self {
            params,
            projection,
            elements: Elements::default(),
            vectors: Vectors::new(params.quantization, params.dimensions),
            graph: Graph::new(params.m.min(GRAPH_M_MAX), 0, LinkOrder::Ascending),
            id: NEXT_SET_ID.fetch_add(1, Ordering::Relaxed),
            insertion_count: 0,
        }
    }

    pub fn params(&self) -> SetParams {
        self.params
    }

    /// The projection that callers apply to vectors before they add them or search for them.
    pub fn projection(&self) -> Option<&Projection> {
        self.projection.as_ref()
    }

    pub fn len(&self) -> usize {
        self.elements.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// A number that no other set in this process has.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The number of additions and updates since the set was created.
    pub fn insertion_count(&self) -> u64 {
        self.insertion_count
    }

    /// The number of elements that have attributes.
    pub fn attributes_count(&self) -> usize {
        self.elements.attributes_count()
    }

    /// The index of the graph's highest layer.
    pub fn top_level(&self) -> usize {
        self.graph.top_level()
    }

    /// The approximate heap memory, in constant time.
    pub fn memory_bytes(&self) -> usize {
        self.projection.as_ref().map_or(0, Projection::memory_bytes)
            + self.elements.memory_bytes()
            + self.vectors.memory_bytes()
            + self.graph.memory_bytes()
    }

    pub fn position(&self, name: &[u8]) -> Option<u32> {
        self.elements.position(name)
    }

    pub fn name(&self, position: u32) -> &[u8] {
        self.elements.name(position)
    }

    pub fn attributes(&self, position: u32) -> Option<&[u8]> {
        Some(self.elements.attributes(position)).filter(|attributes| !attributes.is_empty())
    }

    pub fn embedding(&self, position: u32) -> Embedding<'_> {
        self.vectors.embedding(position)
    }

    /// The names within the bounds, in lexicographic order.
    pub fn names<'a>(&'a self, start: Bound<&[u8]>, end: Bound<&'a [u8]>) -> impl Iterator<Item = &'a [u8]> {
        self.elements.names(start, end)
    }

    /// The neighbours of an element in each of its layers, from the bottom layer up.
    pub fn links(&self, position: u32) -> Vec<Vec<Hit>> {
        let probe = self.vectors.stored_probe(position);
        let hit = |&other: &u32| Hit::new(other, probe.distance(other));
        self.graph.links(position).map(|links| links.iter().map(hit).collect()).collect()
    }

    /// Add an element or replace its vector, and return true if it is new. `values` must have the set's
    /// dimensions. `None` keeps the attributes. `ef` is the number of candidates for the element's links.
    pub fn insert(&mut self, name: &[u8], values: &[f32], attributes: Option<&[u8]>, ef: usize) -> bool {
        assert_eq!(values.len(), self.params.dimensions);
        self.insertion_count = self.insertion_count.saturating_add(1);
        let mut bytes = Vec::new();
        let embedding = Embedding::encode(self.params.quantization, values, &mut bytes);
        let existing = self.position(name);
        if let Some(position) = existing.filter(|&position| self.embedding(position) == embedding) {
            attributes.inspect(|attributes| self.set_attributes(position, attributes));
            return false;
        }
        let old_attributes = existing.map(|position| self.remove(position)).unwrap_or_default();
        self.elements.push(name, attributes.map_or(old_attributes, Box::from));
        self.vectors.push(embedding);
        let level = self.graph.draw_level(self.insertion_count).min(LEVEL_MAX);
        self.graph.push_at_level(&self.vectors, level, ef.min(EF_CONSTRUCTION_MAX));
        existing.is_none()
    }

    /// Replace an element's attributes. An empty string removes them.
    pub fn set_attributes(&mut self, position: u32, attributes: &[u8]) {
        self.elements.replace_attributes(position, attributes.into());
    }

    /// Remove an element, repair the graph, and return the element's attributes.
    pub fn remove(&mut self, position: u32) -> Box<[u8]> {
        self.graph.swap_remove(&self.vectors, position);
        self.vectors.swap_remove(position);
        self.elements.swap_remove(position)
    }

    /// Free `budget` elements of a set that is being dropped, which makes the set unusable. Returns true when
    /// the rest is cheap to drop.
    pub fn free_step(&mut self, budget: usize) -> bool {
        let len = self.len().saturating_sub(budget.max(1));
        self.elements.discard_from(len);
        self.vectors.truncate(len);
        self.graph.discard_from(len);
        len == 0
    }
}

impl Clone for VectorSet {
    fn clone(&self) -> Self {
        Self {
            elements: self.elements.clone(),
            vectors: self.vectors.clone(),
            graph: self.graph.clone(),
            insertion_count: self.insertion_count,
            ..Self::new(self.params, self.projection.clone())
        }
    }
}

impl fmt::Debug for VectorSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "VectorSet({:?}, {} elements)", self.params, self.len())
    }
}
