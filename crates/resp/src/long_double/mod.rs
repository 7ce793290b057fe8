//! Software emulation of the x87 `long double`, with its 64-bit significand. INCRBYFLOAT's results depend on
//! this precision.
//!
//! It uses only integer arithmetic, so that every platform produces the same results as Redis on x86-64.

mod big;
mod format;
mod parse;

use std::cmp::Ordering;

const SIGNIFICAND_BITS: i32 = 64;
/// Binary exponent limits. Every finite magnitude is below 2^`EXPONENT_OVERFLOW`. Every nonzero magnitude is
/// above 2^`EXPONENT_UNDERFLOW`, which is half the smallest x87 value.
const EXPONENT_OVERFLOW: i32 = 16_384;
const EXPONENT_UNDERFLOW: i32 = -16_446;

/// A finite or infinite number; never NaN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LongDouble {
    negative: bool,
    magnitude: Magnitude,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Magnitude {
    Zero,
    /// `significand * 2^exponent`; the significand's top bit is set.
    Finite {
        significand: u64,
        exponent: i32,
    },
    Infinite,
}

impl LongDouble {
    const ZERO: Self = Self { negative: false, magnitude: Magnitude::Zero };
    /// The lowest finite number.
    pub const MIN: Self = Self { negative: true, ..Self::MAX };
    /// The highest finite number.
    pub const MAX: Self = Self {
        negative: false,
        magnitude: Magnitude::Finite {
            significand: u64::MAX,
            exponent: EXPONENT_OVERFLOW - SIGNIFICAND_BITS,
        },
    };

    /// Returns the sum rounded to 64 bits, or `None` if it is infinite or undefined.
    pub fn checked_add(self, other: Self) -> Option<Self> {
        let (large, small) = match (self.magnitude, other.magnitude) {
            (Magnitude::Infinite, _) | (_, Magnitude::Infinite) => return None,
            (_, Magnitude::Zero) => return Some(self),
            (Magnitude::Zero, _) => return Some(other),
            (Magnitude::Finite { .. }, Magnitude::Finite { .. })
                if self.cmp_magnitude(&other) == Ordering::Less =>
            {
                (other, self)
            }
            (Magnitude::Finite { .. }, Magnitude::Finite { .. }) => (self, other),
        };
        let ((a, exponent), (b, b_exponent)) =
            (large.significand_and_exponent()?, small.significand_and_exponent()?);
        // Use 63 guard bits below the significands. `sticky` is the sticky bit for anything shifted out
        // beyond them.
        let shift = exponent.abs_diff(b_exponent);
        let a = u128::from(a) << 63;
        let b_unshifted = u128::from(b) << 63;
        let b = b_unshifted.checked_shr(shift).unwrap_or(0);
        let sticky = b.checked_shl(shift) != Some(b_unshifted);
        let sum = if large.negative == small.negative { a + b } else { a - b - u128::from(sticky) };
        if sum == 0 {
            return Some(Self::ZERO);
        }
        let sum = Self::from_rounded_bits(large.negative, sum, exponent - 63, sticky);
        (sum.magnitude != Magnitude::Infinite).then_some(sum)
    }

    pub fn is_finite(self) -> bool {
        self.magnitude != Magnitude::Infinite
    }

    /// Returns `ceil(self * factor)`, or `None` if that is at least `i64::MAX`. Results below `i64::MIN`
    /// saturate.
    pub fn ceil_product(self, factor: u32) -> Option<i64> {
        let Some((significand, exponent)) = self.significand_and_exponent() else {
            return match self.magnitude {
                Magnitude::Infinite if !self.negative => None,
                Magnitude::Infinite => Some(i64::MIN),
                _ => Some(0),
            };
        };
        let product = u128::from(significand) * u128::from(factor);
        let product = Self::from_rounded_bits(self.negative, product, exponent, false);
        let Some((significand, exponent)) = product.significand_and_exponent() else { return Some(0) };
        // The significand's top bit is set, so the value fits in an `i64` only if the exponent is negative.
        let Some(shift) = exponent.checked_neg().filter(|shift| *shift > 0) else {
            return self.negative.then_some(i64::MIN);
        };
        let integer_part = significand.checked_shr(shift as u32).unwrap_or(0);
        let is_integer = integer_part.checked_shl(shift as u32) == Some(significand);
        let integer_part = i64::try_from(integer_part).ok()?;
        if self.negative {
            Some(-integer_part)
        } else {
            integer_part.checked_add(i64::from(!is_integer)).filter(|integer_part| *integer_part < i64::MAX)
        }
    }

    /// Rounds `bits * 2^exponent` to 64 bits, half to even. `sticky` is the sticky bit: if it is set, the
    /// exact value is slightly larger, and `bits` must have at least 66 bits.
    fn from_rounded_bits(negative: bool, bits: u128, exponent: i32, sticky: bool) -> Self {
        let length = 128 - bits.leading_zeros() as i32;
        if length == 0 {
            return Self::ZERO;
        }
        let mut exponent = exponent + length - SIGNIFICAND_BITS;
        let mut significand = if length <= SIGNIFICAND_BITS {
            (bits as u64) << (SIGNIFICAND_BITS - length)
        } else {
            let shift = length - SIGNIFICAND_BITS;
            let truncated = (bits >> shift) as u64;
            let (rest, half) = (bits & ((1 << shift) - 1), 1 << (shift - 1));
            let up = rest > half || (rest == half && (sticky || truncated & 1 == 1));
            truncated.wrapping_add(u64::from(up))
        };
        if significand == 0 {
            // Rounding up carried out of an all-ones significand.
            significand = 1 << 63;
            exponent += 1;
        }
        let top = exponent + SIGNIFICAND_BITS - 1;
        let magnitude = if top >= EXPONENT_OVERFLOW {
            Magnitude::Infinite
        } else if top < EXPONENT_UNDERFLOW || (top == EXPONENT_UNDERFLOW && significand == 1 << 63 && !sticky)
        {
            Magnitude::Zero
        } else {
            Magnitude::Finite { significand, exponent }
        };
        Self { negative, magnitude }
    }

    /// Returns the magnitude as `(significand, exponent)`, meaning `significand * 2^exponent`, with the
    /// significand's top bit set. Returns `None` for zero and infinity.
    pub(crate) fn significand_and_exponent(self) -> Option<(u64, i32)> {
        match self.magnitude {
            Magnitude::Finite { significand, exponent } => Some((significand, exponent)),
            Magnitude::Zero | Magnitude::Infinite => None,
        }
    }

    fn cmp_magnitude(&self, other: &Self) -> Ordering {
        let key = |number: &Self| {
            number.significand_and_exponent().map(|(significand, exponent)| (exponent, significand))
        };
        key(self).cmp(&key(other))
    }
}

impl std::ops::Neg for LongDouble {
    type Output = Self;

    fn neg(self) -> Self {
        if self.magnitude == Magnitude::Zero { self } else { Self { negative: !self.negative, ..self } }
    }
}

impl PartialOrd for LongDouble {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for LongDouble {
    fn cmp(&self, other: &Self) -> Ordering {
        let rank = |number: &Self| match number.magnitude {
            Magnitude::Zero => 0,
            Magnitude::Finite { .. } => 1,
            Magnitude::Infinite => 2,
        };
        let sign = |number: &Self| if number.negative { -rank(number) } else { rank(number) };
        sign(self).cmp(&sign(other)).then_with(|| {
            let order = self.cmp_magnitude(other);
            if self.negative { order.reverse() } else { order }
        })
    }
}

impl From<i64> for LongDouble {
    fn from(value: i64) -> Self {
        Self::from_rounded_bits(value < 0, u128::from(value.unsigned_abs()), 0, false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum(a: &str, b: &str) -> Option<String> {
        let sum = LongDouble::parse(a.as_bytes())?.checked_add(LongDouble::parse(b.as_bytes())?)?;
        let mut text = Vec::new();
        sum.write_decimal(&mut text);
        Some(String::from_utf8(text).unwrap())
    }

    #[test]
    fn sums_match_x87_when_printed_with_17_decimals() {
        // Taken from a Redis-compatible server on x86-64.
        for (a, b, expected) in [
            ("10.5", "0.1", "10.6"),
            ("10.6", "5.0e3", "5010.60000000000000009"),
            ("0", "3.14159265358979323846264338327950288", "3.14159265358979324"),
            ("0", "1e20", "100000000000000000000"),
            ("0", "1e-17", "0.00000000000000001"),
            ("0", "1e-18", "0"),
            ("0", "-1e-20", "0"),
            ("0", "123456789012345678901234567890", "123456789012345678899921813504"),
            ("3", "0x1.8p1", "6"),
            ("1e-5", "-1e-5", "0"),
            ("-0", "0", "0"),
        ] {
            assert_eq!(sum(a, b).as_deref(), Some(expected), "{a} + {b}");
        }
        assert!(sum("10.5", "1e400").unwrap().starts_with("1000000000000000000028188068394758651458645343"));
        assert_eq!(sum("0", "1e4000").unwrap().len(), 4_000);
    }

    #[test]
    fn ceil_product_rounds_up() {
        for (text, expected) in [
            ("0", Some(0)),
            ("1", Some(1_000)),
            ("0.07", Some(70)),
            ("0.0001", Some(1)),
            ("-0.0001", Some(0)),
            ("-1.5", Some(-1_500)),
            ("1e-4000", Some(1)),
            ("9e15", Some(9_000_000_000_000_000_000)),
            ("9223372036854775.5", Some(9_223_372_036_854_775_500)),
            ("9223372036854775.807", None),
            ("1e16", None),
            ("-1e16", Some(i64::MIN)),
            ("inf", None),
            ("-inf", Some(i64::MIN)),
        ] {
            let number = LongDouble::parse(text.as_bytes()).unwrap();
            assert_eq!(number.ceil_product(1_000), expected, "{text}");
        }
    }

    #[test]
    fn ordering_matches_numeric_order() {
        let numbers = ["-inf", "-1e4000", "-2", "-1.5", "0", "1e-4000", "1.5", "2", "3", "1e4000", "inf"];
        let numbers = numbers.map(|text| LongDouble::parse(text.as_bytes()).unwrap());
        assert!(numbers.is_sorted());
        assert!(numbers.map(|number| -number).iter().rev().is_sorted());
        assert!(numbers[9] < LongDouble::MAX && LongDouble::MAX < numbers[10]);
        assert_eq!(LongDouble::MAX.checked_add(LongDouble::MAX), None);
    }

    #[test]
    fn infinite_sums_are_rejected() {
        assert_eq!(sum("1e4932", "1e4932"), None);
        assert_eq!(sum("inf", "-inf"), None);
        assert_eq!(sum("1", "-Infinity"), None);
    }

    #[test]
    fn sums_near_2_pow_64_are_exact_or_round_half_to_even() {
        assert_eq!(sum("18446744073709551615", "-18446744073709551614").as_deref(), Some("1"));
        assert_eq!(sum("18446744073709551616", "-1").as_deref(), Some("18446744073709551615"));
        assert_eq!(sum("18446744073709551616", "1").as_deref(), Some("18446744073709551616"));
        assert_eq!(sum("18446744073709551618", "1").as_deref(), Some("18446744073709551620"));
    }
}
