//! Redis-compatible parsing and formatting of doubles.

use std::sync::OnceLock;

use crate::long_double::LongDouble;

/// Integral values up to this magnitude, half of `i64::MAX`, are formatted as integers.
const INTEGER_MAX: f64 = (i64::MAX / 2) as f64;

/// Redis rejects longer strings as numbers.
const TEXT_BYTES_MAX: usize = 5 * 1024 - 1;

/// Parses all of `text` as a decimal number with an optional exponent, or as infinity. Overflow gives
/// infinity and underflow gives zero; see [`parse_score`] for a stricter variant. NaN is rejected.
pub fn parse_double(text: &[u8]) -> Option<f64> {
    let text = std::str::from_utf8(text).ok().filter(|text| text.len() <= TEXT_BYTES_MAX)?;
    text.parse().ok().filter(|value: &f64| !value.is_nan())
}

/// Like [`parse_double`], but rejects numbers that overflow or underflow a double.
pub fn parse_score(text: &[u8]) -> Option<f64> {
    let value = parse_double(text)?;
    let is_inf_literal = || text.iter().any(|byte| matches!(byte, b'n' | b'N'));
    let has_digit = || {
        let mantissa = text.split(|byte| matches!(byte, b'e' | b'E')).next().unwrap_or(text);
        mantissa.iter().any(|byte| matches!(byte, b'1'..=b'9'))
    };
    let is_out_of_range = (value.is_infinite() && !is_inf_literal()) || (value == 0.0 && has_digit());
    (!is_out_of_range).then_some(value)
}

/// Converts a double to an integer if it is integral and its magnitude is at most `INTEGER_MAX`. Negative
/// zero becomes 0.
#[inline]
pub fn as_integer(value: f64) -> Option<i64> {
    (value.abs() <= INTEGER_MAX && value as i64 as f64 == value).then_some(value as i64)
}

/// Appends a double. An integral value is written as an integer, any other in the shortest (or nearly
/// shortest) form that round-trips.
pub fn push_double(out: &mut Vec<u8>, value: f64) {
    match as_integer(value) {
        Some(integer) if value != 0.0 => {
            out.extend_from_slice(itoa::Buffer::new().format(integer).as_bytes());
        }
        _ => push_shortest(out, value),
    }
}

/// Appends a double in its shortest form. Unlike [`push_double`], this may write an integral value with an
/// exponent.
pub fn push_shortest(out: &mut Vec<u8>, value: f64) {
    if value.is_nan() {
        out.extend_from_slice(b"nan");
    } else if value.is_infinite() {
        out.extend_from_slice(if value > 0.0 { b"inf" } else { b"-inf" });
    } else if value == 0.0 {
        out.extend_from_slice(if value.is_sign_negative() { b"-0" } else { b"0" });
    } else {
        if value < 0.0 {
            out.push(b'-');
        }
        Decimal::from_f64(value.abs()).push_to(out, value < 0.0);
    }
}

/// Formats a double like [`push_double`].
pub fn format_double(value: f64) -> String {
    let mut text = Vec::new();
    push_double(&mut text, value);
    String::from_utf8_lossy(&text).into_owned()
}

/// A floating-point number with a 64-bit significand: `significand * 2^exponent`.
#[derive(Clone, Copy)]
struct ExtendedFloat {
    significand: u64,
    exponent: i32,
}

impl ExtendedFloat {
    /// Returns the same number with the significand's top bit set.
    fn normalized(self) -> Self {
        let shift = self.significand.leading_zeros();
        Self { significand: self.significand << shift, exponent: self.exponent - shift as i32 }
    }

    /// Returns the product, rounded to 64 bits.
    fn multiply(self, other: Self) -> Self {
        let product = u128::from(self.significand) * u128::from(other.significand);
        let significand = ((product + (1 << 63)) >> 64) as u64;
        Self { significand, exponent: self.exponent + other.exponent + 64 }
    }
}

/// The range and step of the decimal exponents of the cached powers of ten.
const CACHED_EXPONENT_MIN: i32 = -348;
const CACHED_EXPONENT_MAX: i32 = 340;
const CACHED_EXPONENT_STEP: i32 = 8;

/// The target range for the binary exponent after scaling by a power of ten. It makes the integer part fit 32
/// bits and have at least one digit.
const SCALED_EXPONENT_MIN: i32 = -60;
const SCALED_EXPONENT_MAX: i32 = -32;

/// Returns the cached powers of ten: every eighth power, rounded to 64 bits.
fn cached_powers() -> &'static [ExtendedFloat] {
    static POWERS: OnceLock<Vec<ExtendedFloat>> = OnceLock::new();
    POWERS.get_or_init(|| {
        let power = |exponent| {
            let text = format!("1e{exponent}");
            let parts = LongDouble::parse(text.as_bytes()).and_then(LongDouble::significand_and_exponent);
            let (significand, exponent) =
                parts.expect("a long double can represent powers of ten up to 1e4932");
            ExtendedFloat { significand, exponent }
        };
        (CACHED_EXPONENT_MIN..=CACHED_EXPONENT_MAX)
            .step_by(CACHED_EXPONENT_STEP as usize)
            .map(power)
            .collect()
    })
}

/// Returns the cached power of ten that scales a normalized number with this exponent into the target range,
/// and its decimal exponent.
fn cached_power_for(exponent: i32) -> (ExtendedFloat, i32) {
    // Estimate the starting index. It affects the result: if two powers qualify, the first one found is used.
    let wanted = f64::from(-(exponent + cached_powers().len() as i32)) * std::f64::consts::LOG10_2;
    let mut index = ((wanted as i32 - CACHED_EXPONENT_MIN) / CACHED_EXPONENT_STEP) as usize;
    loop {
        let power = cached_powers()[index];
        match exponent + power.exponent + 64 {
            ..SCALED_EXPONENT_MIN => index += 1,
            SCALED_EXPONENT_MIN..=SCALED_EXPONENT_MAX => {
                return (power, CACHED_EXPONENT_MIN + index as i32 * CACHED_EXPONENT_STEP);
            }
            _ => index -= 1,
        }
    }
}

/// A decimal number: `digits * 10^exponent`.
struct Decimal {
    digits: [u8; 18],
    count: usize,
    exponent: i32,
}

impl Decimal {
    /// Converts a positive number with the Grisu2 algorithm. The digits always round-trip, and are the
    /// shortest possible in all but a few cases per thousand.
    ///
    /// Source: F. Loitsch, "Printing Floating-Point Numbers Quickly and Accurately with Integers" (2010).
    fn from_f64(value: f64) -> Self {
        const HIDDEN_BIT: u64 = 1 << 52;
        let bits = value.to_bits();
        let (fraction, biased) = (bits & (HIDDEN_BIT - 1), (bits >> 52) as i32);
        let (significand, exponent) =
            if biased == 0 { (fraction, -1074) } else { (fraction | HIDDEN_BIT, biased - 1075) };
        // The boundaries are halfway to the adjacent doubles. The lower boundary is closer if the exponent
        // changes there.
        let upper = ExtendedFloat { significand: 2 * significand + 1, exponent: exponent - 1 }.normalized();
        let below = if significand == HIDDEN_BIT { 2 } else { 1 };
        let lower = ExtendedFloat { significand: (significand << below) - 1, exponent: exponent - below };
        let lower = lower.significand << (lower.exponent - upper.exponent);
        let (power, power_exponent) = cached_power_for(upper.exponent);
        let scaled = ExtendedFloat { significand, exponent }.normalized().multiply(power);
        let lower = ExtendedFloat { significand: lower, exponent: upper.exponent }.multiply(power);
        let upper = upper.multiply(power);
        // The products may be off by one, so narrow the interval by one on each side.
        let (lower, upper_significand) = (lower.significand + 1, upper.significand - 1);
        let mut decimal = Self { digits: [0; 18], count: 0, exponent: -power_exponent };
        decimal.generate_digits(scaled.significand, lower, upper_significand, -upper.exponent as u32);
        decimal
    }

    /// Generates digits of `upper`, which has `point` fractional bits, until the remainder is smaller than
    /// `upper - lower`. Then rounds the last digit towards `value`.
    fn generate_digits(&mut self, value: u64, lower: u64, upper: u64, point: u32) {
        let (to_value, mut width) = (upper - value, upper - lower);
        let one = 1u64 << point;
        let (mut integer, mut rest) = (upper >> point, upper & (one - 1));
        let mut unit = 1_000_000_000u64;
        for left in (0..10).rev() {
            self.push_digit((integer / unit) as u8);
            integer %= unit;
            let remainder = (integer << point) + rest;
            if remainder <= width {
                self.exponent += left;
                return self.round(width, remainder, unit << point, to_value);
            }
            unit /= 10;
        }
        let mut scale = 1u64;
        loop {
            rest *= 10;
            width *= 10;
            scale = scale.wrapping_mul(10);
            self.exponent -= 1;
            self.push_digit((rest >> point) as u8);
            rest &= one - 1;
            if rest < width {
                return self.round(width, rest, one, to_value.wrapping_mul(scale));
            }
        }
    }

    fn push_digit(&mut self, digit: u8) {
        if digit != 0 || self.count > 0 {
            self.digits[self.count] = b'0' + digit;
            self.count += 1;
        }
    }

    /// Decrements the last digit, which is worth `unit`, while that brings `remainder` closer to `to_value`
    /// and keeps it within `width`.
    fn round(&mut self, width: u64, mut remainder: u64, unit: u64, to_value: u64) {
        while remainder < to_value
            && width - remainder >= unit
            && (remainder + unit < to_value || to_value - remainder > remainder + unit - to_value)
        {
            self.digits[self.count - 1] -= 1;
            remainder += unit;
        }
    }

    /// Appends the number in plain notation if that needs only a few zeros, and otherwise in scientific
    /// notation.
    fn push_to(&self, out: &mut Vec<u8>, negative: bool) {
        let digits = &self.digits[..self.count];
        let count = self.count as i32;
        let magnitude = self.exponent + count - 1;
        if self.exponent >= 0 && magnitude < count + 7 {
            out.extend_from_slice(digits);
            out.resize(out.len() + self.exponent as usize, b'0');
        } else if self.exponent < 0 && (self.exponent > -7 || magnitude.abs() < 4) {
            let integer = count + self.exponent;
            if integer > 0 {
                out.extend_from_slice(&digits[..integer as usize]);
                out.push(b'.');
                out.extend_from_slice(&digits[integer as usize..]);
            } else {
                out.extend_from_slice(b"0.");
                out.resize(out.len() + integer.unsigned_abs() as usize, b'0');
                out.extend_from_slice(digits);
            }
        } else {
            // A minus sign replaces the eighteenth digit.
            let digits = &digits[..self.count.min(18 - usize::from(negative))];
            out.push(digits[0]);
            if digits.len() > 1 {
                out.push(b'.');
                out.extend_from_slice(&digits[1..]);
            }
            out.extend_from_slice(if magnitude < 0 { b"e-" } else { b"e+" });
            out.extend_from_slice(itoa::Buffer::new().format(magnitude.unsigned_abs()).as_bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn doubles_are_formatted_like_valkey() {
        // The expected strings are from Valkey 9.1.
        for (value, text) in [
            (3.0, "3"),
            (-2.5, "-2.5"),
            (0.1, "0.1"),
            (1e17, "100000000000000000"),
            (1e20, "1e+20"),
            (1e21, "1e+21"),
            (1.1e19, "1.1e+19"),
            (123_456_789_012_345_678.0, "123456789012345680"),
            (4_611_686_018_427_387_904.0, "4611686018427387904"),
            (9_223_372_036_854_775_808.0, "9223372036854776000"),
            (99_999_999_999_999_990_000.0, "99999999999999980000"),
            (0.00001, "0.00001"),
            (1e-7, "1e-7"),
            (1.5e-9, "1.5e-9"),
            (123_456.789_062_5, "1.234567890625e+5"),
            (12_345_678.9, "12345678.9"),
            (0.300_000_000_000_000_04, "0.30000000000000004"),
            (5e-324, "5e-324"),
            (f64::MAX, "1.7976931348623157e+308"),
            (2.5e-300, "2.5e-300"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
            (-0.0, "-0"),
        ] {
            assert_eq!(format_double(value), text);
        }
    }

    #[test]
    fn parser_requires_the_entire_text_to_be_a_number() {
        for (text, value) in
            [("1", 1.0), ("+1", 1.0), (".5", 0.5), ("5.", 5.0), ("1E2", 100.0), ("-Inf", f64::NEG_INFINITY)]
        {
            assert_eq!(parse_score(text.as_bytes()), Some(value), "{text}");
        }
        for text in
            ["", "+", ".", "1e", " 1", "1 ", "0x10", "nan", "in", "1_0", "1f", "++1", "1e400", "1e-400"]
        {
            assert_eq!(parse_score(text.as_bytes()), None, "{text}");
        }
        assert_eq!(parse_double(b"1e400"), Some(f64::INFINITY));
        assert_eq!(parse_double(b"1e-400"), Some(0.0));
        assert_eq!(parse_score(b"0e9"), Some(0.0));
    }

    proptest! {
        #[test]
        fn formatted_doubles_round_trip(bits in any::<u64>()) {
            let value = f64::from_bits(bits);
            prop_assume!(value.is_finite());
            prop_assert_eq!(parse_double(format_double(value).as_bytes()).map(f64::to_bits), Some(bits));
        }
    }
}
