//! The vectors of an index.
//!
//! Callers identify a vector by its *label*. Internally, it has a *position* in `0..len`. A removal moves the
//! last vector into the gap, so that memory is freed at the end, whichever labels are removed.

mod codes;
mod positions;
mod probe;
mod rows;

pub(crate) use positions::Positions;
pub(crate) use probe::Probe;
pub(crate) use rows::{Rows, shrink_if_sparse};

use self::codes::Codes;
use crate::VectorParams;
use crate::distance::Distance;
use crate::vector::TRAILER_BYTES;

pub(crate) struct Store {
    pub distance: Distance,
    vectors: Rows<u8>,
    codes: Option<Codes>,
    labels: Rows<u32>,
    positions: Positions,
}

impl Store {
    pub(crate) fn new(params: &VectorParams) -> Self {
        Self {
            distance: Distance::new(params),
            vectors: Rows::new(params.blob_bytes() + TRAILER_BYTES),
            codes: Codes::new(params),
            labels: Rows::new(1),
            positions: Positions::default(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.vectors.len()
    }

    pub(crate) fn row_bytes(&self) -> usize {
        self.vectors.width()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.vectors.memory_bytes()
            + self.codes.as_ref().map_or(0, |codes| codes.rows.memory_bytes())
            + self.labels.memory_bytes()
            + self.positions.memory_bytes()
    }

    #[inline]
    pub(crate) fn position(&self, label: u32) -> Option<u32> {
        self.positions.get(label)
    }

    #[inline]
    pub(crate) fn label(&self, position: u32) -> u32 {
        self.labels.get(position)[0]
    }

    #[inline]
    pub(crate) fn row(&self, position: u32) -> &[u8] {
        self.vectors.get(position)
    }

    /// The code of `row`, if this store has codes.
    pub(crate) fn encode(&self, row: &[u8]) -> Option<Vec<u8>> {
        Some(self.codes.as_ref()?.encode(&self.distance, row))
    }

    /// Append a vector under a new label.
    pub(crate) fn push(&mut self, label: u32, row: &[u8]) {
        self.positions.set(label, self.len() as u32);
        self.labels.push()[0] = label;
        self.vectors.push().copy_from_slice(row);
        if let Some(codes) = &mut self.codes {
            let code = codes.encode(&self.distance, row);
            codes.rows.push().copy_from_slice(&code);
        }
    }

    /// Remove the vector at `position` by moving the last vector there.
    pub(crate) fn swap_remove(&mut self, position: u32) {
        self.positions.set(self.label(self.len() as u32 - 1), position);
        self.positions.remove(self.label(position));
        self.labels.swap_remove(position);
        self.vectors.swap_remove(position);
        if let Some(codes) = &mut self.codes {
            codes.rows.swap_remove(position);
        }
    }

    /// Exchange the vectors at two positions.
    pub(crate) fn swap(&mut self, a: u32, b: u32) {
        self.positions.set(self.label(a), b);
        self.positions.set(self.label(b), a);
        self.labels.swap(a, b);
        self.vectors.swap(a, b);
        if let Some(codes) = &mut self.codes {
            codes.rows.swap(a, b);
        }
    }

    /// Keep the first `len` vectors.
    pub(crate) fn truncate(&mut self, len: usize) {
        for position in len..self.len() {
            self.positions.remove(self.label(position as u32));
        }
        self.labels.truncate(len);
        self.vectors.truncate(len);
        if let Some(codes) = &mut self.codes {
            codes.rows.truncate(len);
        }
    }
}
