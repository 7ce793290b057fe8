//! The linear projection to fewer dimensions that `REDUCE` selects.

use super::quantization::floats;

/// The largest product of input and output dimensions. It bounds the time of a projection to milliseconds.
pub const PROJECTION_WEIGHTS_MAX: usize = 1 << 24;

/// A matrix with one row per output dimension.
#[derive(Clone, Debug)]
pub struct Projection {
    /// Stored by column, so that `apply` vectorizes and still adds each row's terms in order.
    weights: Vec<f32>,
    output_dimensions: usize,
}

impl Projection {
    /// The matrix that Redis 8.8 uses: the top left corner of a Hadamard matrix (Sylvester's construction).
    pub fn hadamard(input_dimensions: usize, output_dimensions: usize) -> Self {
        let scale = 1.0 / (input_dimensions as f32).sqrt();
        let mut weights = Vec::with_capacity(input_dimensions * output_dimensions);
        for column in 0..input_dimensions {
            let weight = |row: usize| if (row & column).count_ones() & 1 == 0 { scale } else { -scale };
            weights.extend((0..output_dimensions).map(weight));
        }
        Self { weights, output_dimensions }
    }

    /// Read `output_dimensions` complete rows of little-endian floats.
    pub(super) fn from_rows(bytes: &[u8], output_dimensions: usize) -> Self {
        let mut weights = vec![0.0; bytes.len() / 4];
        for (row, bytes) in bytes.chunks(bytes.len() / output_dimensions).enumerate() {
            let cells = weights[row..].iter_mut().step_by(output_dimensions);
            cells.zip(floats(bytes)).for_each(|(cell, weight)| *cell = weight);
        }
        Self { weights, output_dimensions }
    }

    /// One row as little-endian floats.
    pub(super) fn row(&self, row: usize) -> Vec<u8> {
        let weights = self.weights[row..].iter().step_by(self.output_dimensions);
        weights.flat_map(|weight| weight.to_le_bytes()).collect()
    }

    pub fn input_dimensions(&self) -> usize {
        self.weights.len() / self.output_dimensions
    }

    pub fn memory_bytes(&self) -> usize {
        size_of_val(&self.weights[..])
    }

    /// Project a vector that has the input dimensions.
    pub fn apply(&self, values: &[f32]) -> Vec<f32> {
        let mut sums = vec![0.0; self.output_dimensions];
        for (value, column) in values.iter().zip(self.weights.chunks(self.output_dimensions)) {
            sums.iter_mut().zip(column).for_each(|(sum, weight)| *sum += value * weight);
        }
        sums
    }
}
