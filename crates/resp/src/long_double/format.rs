//! Redis's human-readable number format: no exponent and up to 17 decimal places.

use super::big::BigUint;
use super::{LongDouble, Magnitude};

/// Maximum number of decimal places.
const DECIMAL_PLACES: usize = 17;
const DECIMALS_SCALE: u128 = 10u128.pow(DECIMAL_PLACES as u32);

impl LongDouble {
    /// Appends the number, rounded to 17 decimal places and without trailing zeros.
    pub fn write_decimal(self, out: &mut Vec<u8>) {
        let (significand, exponent) = match self.magnitude {
            Magnitude::Finite { significand, exponent } => (significand, exponent),
            Magnitude::Zero => return out.push(b'0'),
            Magnitude::Infinite => {
                return out.extend_from_slice(if self.negative { b"-inf" } else { b"inf" });
            }
        };
        if self.negative {
            out.push(b'-');
        }
        if exponent >= 0 {
            let mut integer_part = BigUint::from_u64(significand);
            integer_part.shift_left(exponent.unsigned_abs());
            return integer_part.write_decimal(out);
        }
        let (integer_part, decimals) = split_integer_and_fraction(significand, exponent.unsigned_abs());
        if self.negative && integer_part == 0 && decimals == 0 {
            out.pop();
        }
        out.extend_from_slice(itoa::Buffer::new().format(integer_part).as_bytes());
        if decimals > 0 {
            let digits = format!("{decimals:0DECIMAL_PLACES$}");
            out.push(b'.');
            out.extend_from_slice(digits.trim_end_matches('0').as_bytes());
        }
    }
}

/// Splits `significand / 2^bits` into its integer part and 17 decimal places, rounding half to even.
fn split_integer_and_fraction(significand: u64, bits: u32) -> (u128, u128) {
    // A significand times 10^17 has at most 121 bits, so dividing it by 2^127 rounds to zero.
    if bits >= 127 {
        return (0, 0);
    }
    let significand = u128::from(significand);
    let integer_part = significand >> bits;
    let scaled = (significand & ((1 << bits) - 1)) * DECIMALS_SCALE;
    let (rest, half) = (scaled & ((1 << bits) - 1), 1 << (bits - 1));
    let mut decimals = scaled >> bits;
    decimals += u128::from(rest > half || (rest == half && decimals & 1 == 1));
    (integer_part + decimals / DECIMALS_SCALE, decimals % DECIMALS_SCALE)
}
