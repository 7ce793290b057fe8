//! Validated vectors, from blobs and from numbers.

use crate::{ElementType, VectorError, VectorParams};

/// The size of the trailer that follows the elements in a row.
pub(crate) const TRAILER_BYTES: usize = size_of::<f64>();

/// A vector with finite elements, for indexes with the element type and dimensions that it was built for.
#[derive(Clone, Debug, PartialEq)]
pub struct Vector {
    /// The stored form: the little-endian elements, and then the inverse of the norm (0 for a zero vector).
    pub(crate) row: Vec<u8>,
}

impl VectorParams {
    /// Read a vector from its little-endian elements.
    ///
    /// # Errors
    /// The blob has the wrong size, or contains NaN, infinity or a `FLOAT64` beyond 1e150.
    pub fn decode(&self, blob: &[u8]) -> Result<Vector, VectorError> {
        let expected_bytes = self.blob_bytes();
        if blob.len() != expected_bytes {
            return Err(VectorError::WrongBlobSize { actual_bytes: blob.len(), expected_bytes });
        }
        let squared_norm = self.squared_norm(blob);
        // NaN and infinity propagate to the sum, so only `FLOAT64` always needs a check of each element.
        if !squared_norm.is_finite() || self.element_type == ElementType::Float64 {
            self.element_type.values(blob).try_for_each(|number| self.check_element(number))?;
        }
        let inverse_norm = if squared_norm < f64::MIN_POSITIVE { 0.0 } else { squared_norm.sqrt().recip() };
        Ok(Vector { row: [blob, &inverse_norm.to_le_bytes()].concat() })
    }

    /// Build a vector from numbers, such as those of a JSON array. Floats are rounded to the element type.
    ///
    /// # Errors
    /// The count is wrong, or a number is not finite, out of range, or a fraction for an integer type.
    pub fn convert(&self, numbers: &[f64]) -> Result<Vector, VectorError> {
        if numbers.len() != self.dimensions {
            return Err(VectorError::WrongDimensions { actual: numbers.len(), expected: self.dimensions });
        }
        let mut blob = Vec::with_capacity(self.blob_bytes());
        for &number in numbers {
            self.check_element(number)?;
            self.element_type.write(number, &mut blob);
        }
        self.decode(&blob)
    }

    fn squared_norm(&self, blob: &[u8]) -> f64 {
        self.element_type.values(blob).map(|number| number * number).sum()
    }

    fn check_element(&self, number: f64) -> Result<(), VectorError> {
        if !number.is_finite() {
            Err(VectorError::NotFinite)
        } else if self.element_type.can_represent(number) {
            Ok(())
        } else {
            Err(VectorError::NotRepresentable(self.element_type))
        }
    }
}

/// Split a row into its elements and the inverse of its norm.
#[inline]
pub(crate) fn split_row(row: &[u8]) -> (&[u8], f64) {
    let (elements, trailer) = row.split_last_chunk::<TRAILER_BYTES>().expect("a row ends with its trailer");
    (elements, f64::from_le_bytes(*trailer))
}
