//! The stored form of a vector, which has the same bytes as in Redis.

/// The largest magnitude of an 8-bit component.
pub(super) const STEPS: f32 = 127.0;

/// The representation of a vector's components. The discriminants appear in dumps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quantization {
    /// Little-endian 32-bit floats.
    Float32 = 0,
    Int8 = 1,
    /// One bit per component, which is set if the component is positive, padded to 64 bits.
    Binary = 2,
}

impl Quantization {
    pub const ALL: [Self; 3] = [Self::Float32, Self::Int8, Self::Binary];

    /// The name in the replies of `VINFO` and `VEMB`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Float32 => "f32",
            Self::Int8 => "int8",
            Self::Binary => "bin",
        }
    }

    pub const fn size_bytes(self, dimensions: usize) -> usize {
        match self {
            Self::Float32 => 4 * dimensions,
            Self::Int8 => dimensions,
            Self::Binary => 8 * dimensions.div_ceil(64),
        }
    }
}

/// A normalized and quantized vector. A dump may supply any numbers, including NaN.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Embedding<'a> {
    pub bytes: &'a [u8],
    /// The length of the original vector, or 1 for the zero vector.
    pub norm: f32,
    /// The normalized value of the 8-bit component 127. It is 0 for the other quantizations.
    pub range: f32,
}

impl<'a> Embedding<'a> {
    /// Normalize and quantize `values` into the empty buffer `bytes`.
    pub(super) fn encode(quantization: Quantization, values: &[f32], bytes: &'a mut Vec<u8>) -> Self {
        let norm = norm(values);
        let normalized: Vec<f32> = values.iter().map(|value| value / norm).collect();
        let mut range = 0.0;
        match quantization {
            Quantization::Float32 => bytes.extend(normalized.iter().flat_map(|value| value.to_le_bytes())),
            Quantization::Int8 => range = quantize(&normalized, bytes),
            Quantization::Binary => {
                bytes.resize(quantization.size_bytes(values.len()), 0);
                for (index, value) in normalized.iter().enumerate() {
                    bytes[index / 8] |= u8::from(*value > 0.0) << (index % 8);
                }
            }
        }
        Self { bytes, norm, range }
    }

    /// Approximate the original vector. Binary components are -1 or 1.
    pub fn decode(&self, quantization: Quantization, dimensions: usize) -> Vec<f32> {
        match quantization {
            Quantization::Float32 => floats(self.bytes).map(|value| value * self.norm).collect(),
            Quantization::Int8 => self
                .bytes
                .iter()
                .map(|&byte| f32::from(byte as i8) * self.range / STEPS * self.norm)
                .collect(),
            Quantization::Binary => (0..dimensions)
                .map(|index| if self.bytes[index / 8] >> (index % 8) & 1 == 1 { 1.0 } else { -1.0 })
                .collect(),
        }
    }
}

/// Append `values` to `bytes` as 8-bit integers, and return the value that 127 represents.
pub(super) fn quantize(values: &[f32], bytes: &mut Vec<u8>) -> f32 {
    // The bits of non-negative floats are ordered like their values, and an integer maximum vectorizes.
    let range = f32::from_bits(values.iter().map(|value| value.abs().to_bits()).max().unwrap_or(0));
    let scale = STEPS / range;
    // This rounds like `f32::round`, which is a library call on baseline x86-64.
    let round = |steps: f32| (steps + 0.5f32.next_down().copysign(steps)) as i8;
    bytes.extend(values.iter().map(|value| round(value * scale) as u8));
    range
}

pub(super) fn floats(bytes: &[u8]) -> impl Iterator<Item = f32> {
    bytes.as_chunks().0.iter().map(|bytes| f32::from_le_bytes(*bytes))
}

/// The Euclidean length, or 1 for the zero vector.
fn norm(values: &[f32]) -> f32 {
    // Adding 32-bit squares in groups of four reproduces Redis's rounding.
    let (groups, rest) = values.as_chunks::<4>();
    let group_sums = groups.iter().map(|group| group.iter().map(|value| value * value).sum::<f32>());
    let sum: f32 = group_sums.chain(rest.iter().map(|value| value * value)).sum();
    if sum.is_normal() {
        return sum.sqrt();
    }
    let sum: f64 = values.iter().map(|&value| f64::from(value) * f64::from(value)).sum();
    if sum == 0.0 { 1.0 } else { (sum.sqrt() as f32).min(f32::MAX) }
}
