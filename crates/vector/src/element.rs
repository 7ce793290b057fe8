//! Conversions between the element types and `f64`.

use crate::ElementType;

/// The largest magnitude of a `FLOAT64` element. Sums of squares of larger numbers could overflow.
const FLOAT64_MAX: f64 = 1e150;

impl ElementType {
    /// The elements of `blob`.
    #[inline]
    pub(crate) fn values(self, blob: &[u8]) -> impl Iterator<Item = f64> {
        blob.chunks_exact(self.size_bytes()).map(move |bytes| self.read(bytes))
    }

    /// Collects [`Self::values`], with a loop that the compiler can vectorize for the most common type.
    pub(crate) fn collect_values(self, blob: &[u8]) -> Vec<f64> {
        match self {
            Self::Float32 => {
                blob.as_chunks().0.iter().map(|&bytes| f32::from_le_bytes(bytes).into()).collect()
            }
            _ => self.values(blob).collect(),
        }
    }

    /// The element at the start of `bytes`.
    #[inline(always)]
    fn read(self, bytes: &[u8]) -> f64 {
        match self {
            Self::Float16 => float16_value(u16::from_le_bytes([bytes[0], bytes[1]])),
            Self::BFloat16 => f32::from_le_bytes([0, 0, bytes[0], bytes[1]]).into(),
            Self::Float32 => f32::from_le_bytes(std::array::from_fn(|at| bytes[at])).into(),
            Self::Float64 => f64::from_le_bytes(std::array::from_fn(|at| bytes[at])),
            Self::Int8 => (bytes[0] as i8).into(),
            Self::Uint8 => bytes[0].into(),
        }
    }

    /// Whether a finite `number` is in this type's range. Floats are rounded, but integers must be exact.
    pub(crate) fn can_represent(self, number: f64) -> bool {
        match self {
            Self::Float16 => number.abs() < 65_520.0,
            Self::BFloat16 => short_float_bits(number.abs(), 7, -126) < 0x7f80,
            Self::Float32 => (number as f32).is_finite(),
            Self::Float64 => number.abs() <= FLOAT64_MAX,
            Self::Int8 => f64::from(number as i8) == number,
            Self::Uint8 => f64::from(number as u8) == number,
        }
    }

    /// Append the element nearest to `number`, which this type must be able to represent.
    pub(crate) fn write(self, number: f64, blob: &mut Vec<u8>) {
        match self {
            Self::Float16 => blob.extend((short_float_bits(number, 10, -14) as u16).to_le_bytes()),
            Self::BFloat16 => blob.extend((short_float_bits(number, 7, -126) as u16).to_le_bytes()),
            Self::Float32 => blob.extend((number as f32).to_le_bytes()),
            Self::Float64 => blob.extend(number.to_le_bytes()),
            Self::Int8 => blob.push(number as i8 as u8),
            Self::Uint8 => blob.push(number as u8),
        }
    }
}

fn float16_value(bits: u16) -> f64 {
    let (exponent, mantissa) = (i32::from(bits >> 10 & 0x1f), f64::from(bits & 0x3ff));
    let magnitude = match exponent {
        0 => mantissa * power_of_two(-24),
        0x1f => f64::NAN,
        _ => (1024.0 + mantissa) * power_of_two(exponent - 25),
    };
    if bits & 0x8000 == 0 { magnitude } else { -magnitude }
}

/// Round `number` to a 16-bit float, with ties to even. An overflow gives at least the bits of infinity.
fn short_float_bits(number: f64, mantissa_bits: i32, exponent_min: i32) -> u32 {
    let exponent = ((number.abs().to_bits() >> 52) as i32 - 1023).max(exponent_min);
    // The implicit leading bit of a normal number, and any carry from rounding, add to the exponent field.
    let mantissa = (number.abs() / power_of_two(exponent - mantissa_bits)).round_ties_even() as u32;
    let sign = u32::from(number.is_sign_negative()) << 15;
    sign | ((((exponent - exponent_min) as u32) << mantissa_bits) + mantissa)
}

fn power_of_two(exponent: i32) -> f64 {
    f64::from_bits(((exponent + 1023) as u64) << 52)
}
