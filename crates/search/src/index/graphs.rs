//! Saves and restores the HNSW graphs of an index, which are the only part that is expensive to rebuild.
//!
//! A chunk starts with the position of its field (`u16`, little-endian) and the number of the graph within that
//! field (`u8`). The vector crate defines the rest.

use pycluster_vector::{InvalidGraph, VectorIndex};

use super::{FieldIndex, Index};

impl Index {
    /// Starts saving the graphs as they are now. The index may change until the save is complete.
    pub fn begin_save(&mut self) {
        self.graphs_mut().for_each(|(_, graph)| graph.begin_save());
    }

    /// Appends the next chunk of the save to `out`. Returns false if none remains.
    pub fn save_chunk(&mut self, out: &mut Vec<u8>) -> bool {
        let start = out.len();
        self.graphs_mut().any(|(prefix, graph)| {
            out.truncate(start);
            out.extend(prefix);
            graph.save_chunk(out)
        })
    }

    pub fn abort_save(&mut self) {
        self.graphs_mut().for_each(|(_, graph)| graph.abort_save());
    }

    /// The memory that the save in progress uses in addition to [`Self::memory_bytes`].
    pub fn save_bytes(&self) -> usize {
        self.graphs().map(VectorIndex::save_bytes).sum()
    }

    /// Reads the next saved chunk. The caller then adds all documents, and calls [`Self::restore_graphs`].
    pub fn load_chunk(&mut self, chunk: &[u8]) -> Result<(), InvalidGraph> {
        let (&[low, high, number], rest) = chunk.split_first_chunk::<3>().ok_or(InvalidGraph)?;
        match self.fields.get_mut(usize::from(u16::from_le_bytes([low, high]))) {
            Some(FieldIndex::Vector(vectors)) => {
                vectors.graph_to_load(number).ok_or(InvalidGraph)?.load_chunk(rest)
            }
            _ => Err(InvalidGraph),
        }
    }

    /// Adapts the loaded graphs to the documents while `has_time` returns true. Returns true when done.
    pub fn restore_graphs(&mut self, has_time: &dyn Fn() -> bool) -> bool {
        self.graphs_mut().all(|(_, graph)| graph.restore(has_time))
    }

    /// Returns whether a saved graph has been discarded since the last call.
    pub fn take_discarded_graphs(&mut self) -> bool {
        self.graphs_mut().fold(false, |found, (_, graph)| graph.take_discarded() | found)
    }

    /// The number of vectors whose links were taken from a saved graph.
    pub fn restored_vector_count(&self) -> usize {
        self.graphs().map(VectorIndex::restored_count).sum()
    }

    fn graphs(&self) -> impl Iterator<Item = &VectorIndex> {
        (0..self.fields.len() as u16)
            .filter_map(|field| self.vectors(field))
            .flat_map(|vectors| vectors.graphs())
    }

    /// The graphs, each with the prefix of its chunks.
    fn graphs_mut(&mut self) -> impl Iterator<Item = ([u8; 3], &mut VectorIndex)> {
        let vector_fields = self.fields.iter_mut().zip(0u16..).filter_map(|(field, position)| match field {
            FieldIndex::Vector(vectors) => Some((position.to_le_bytes(), vectors)),
            _ => None,
        });
        vector_fields.flat_map(|([low, high], vectors)| {
            vectors.graphs_mut().zip(0..).map(move |(graph, number)| ([low, high, number], graph))
        })
    }
}
