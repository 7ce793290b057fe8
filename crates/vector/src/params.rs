//! The parameters of an index, and their bounds.

use crate::VectorError;

/// The largest number of elements in a vector.
pub const DIMENSIONS_MAX: usize = 32_768;
/// The smallest `M`. With one link per node, a graph degenerates into a list.
pub const M_MIN: usize = 2;
/// The largest `M`.
pub const M_MAX: usize = 512;
/// The largest `EF_CONSTRUCTION`.
pub const EF_CONSTRUCTION_MAX: usize = 4_096;
/// The largest `EF_RUNTIME`.
pub const EF_RUNTIME_MAX: usize = 1_000_000;

/// The type of a vector's elements. Blobs hold them in little-endian order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElementType {
    Float16,
    BFloat16,
    Float32,
    Float64,
    Int8,
    Uint8,
}

impl ElementType {
    pub const ALL: [Self; 6] =
        [Self::Float16, Self::BFloat16, Self::Float32, Self::Float64, Self::Int8, Self::Uint8];

    /// The size of one element.
    pub const fn size_bytes(self) -> usize {
        match self {
            Self::Int8 | Self::Uint8 => 1,
            Self::Float16 | Self::BFloat16 => 2,
            Self::Float32 => 4,
            Self::Float64 => 8,
        }
    }

    /// The name in `FT.CREATE`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Float16 => "FLOAT16",
            Self::BFloat16 => "BFLOAT16",
            Self::Float32 => "FLOAT32",
            Self::Float64 => "FLOAT64",
            Self::Int8 => "INT8",
            Self::Uint8 => "UINT8",
        }
    }
}

/// The definition of the distance between two vectors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    /// The squared Euclidean distance.
    L2,
    /// One minus the inner product.
    InnerProduct,
    /// One minus the cosine similarity, from 0 to 2. A zero vector is at distance 1 from all other vectors.
    Cosine,
}

impl Metric {
    pub const ALL: [Self; 3] = [Self::L2, Self::InnerProduct, Self::Cosine];

    /// The name in `FT.CREATE`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::L2 => "L2",
            Self::InnerProduct => "IP",
            Self::Cosine => "COSINE",
        }
    }
}

/// The search method of an index.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Algorithm {
    /// An exact scan.
    Flat,
    /// An approximate search in a hierarchical navigable small world graph.
    Hnsw {
        /// The number of links per node in the upper layers. The bottom layer has twice as many.
        m: usize,
        /// The number of candidates that an insertion considers as neighbours.
        ef_construction: usize,
        /// The default number of candidates that a KNN query retains.
        ef_runtime: usize,
        /// The default share by which a range query searches beyond its radius.
        epsilon: f64,
    },
}

impl Algorithm {
    /// HNSW with the defaults of `FT.CREATE`.
    pub const DEFAULT_HNSW: Self = Self::Hnsw { m: 16, ef_construction: 200, ef_runtime: 10, epsilon: 0.01 };
}

/// The immutable parameters of an index.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct VectorParams {
    pub element_type: ElementType,
    pub dimensions: usize,
    pub metric: Metric,
    pub algorithm: Algorithm,
}

impl VectorParams {
    /// Check that all parameters are within their bounds.
    pub fn validate(&self) -> Result<(), VectorError> {
        check_range("DIM", self.dimensions, 1, DIMENSIONS_MAX)?;
        if let Algorithm::Hnsw { m, ef_construction, ef_runtime, epsilon } = self.algorithm {
            check_range("M", m, M_MIN, M_MAX)?;
            check_range("EF_CONSTRUCTION", ef_construction, 1, EF_CONSTRUCTION_MAX)?;
            check_range("EF_RUNTIME", ef_runtime, 1, EF_RUNTIME_MAX)?;
            if !(epsilon.is_finite() && epsilon >= 0.0) {
                return Err(VectorError::InvalidEpsilon);
            }
        }
        Ok(())
    }

    /// The size of a vector's blob.
    pub fn blob_bytes(&self) -> usize {
        self.dimensions.saturating_mul(self.element_type.size_bytes())
    }
}

fn check_range(name: &'static str, value: usize, min: usize, max: usize) -> Result<(), VectorError> {
    if (min..=max).contains(&value) { Ok(()) } else { Err(VectorError::OutOfRange { name, min, max }) }
}
