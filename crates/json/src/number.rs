//! JSON numbers, which are 64-bit integers or finite doubles.

use std::cmp::Ordering;

/// A JSON number.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Number {
    /// An integer from `i64::MIN` to `u64::MAX`.
    Integer(i128),
    Float(f64),
}

impl Number {
    /// Converts text that has the syntax of a JSON number. Returns `None` if it overflows a double.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text).ok()?;
        let is_integer = text != "-0" && !text.bytes().any(|byte| matches!(byte, b'.' | b'e' | b'E'));
        let integer = if is_integer { text.parse().ok().and_then(Self::integer) } else { None };
        integer.or_else(|| Self::float(text.parse().ok()?))
    }

    fn integer(value: i128) -> Option<Self> {
        (i128::from(i64::MIN)..=i128::from(u64::MAX)).contains(&value).then_some(Self::Integer(value))
    }

    fn float(value: f64) -> Option<Self> {
        value.is_finite().then_some(Self::Float(value))
    }

    pub fn to_f64(self) -> f64 {
        match self {
            Self::Integer(value) => value as f64,
            Self::Float(value) => value,
        }
    }

    /// Returns the sum, or `None` if it is not finite. An integer that overflows becomes a double.
    pub fn checked_add(self, other: Self) -> Option<Self> {
        self.exactly(other, i128::checked_add).or_else(|| Self::float(self.to_f64() + other.to_f64()))
    }

    /// Returns the product, or `None` if it is not finite. An integer that overflows becomes a double.
    pub fn checked_mul(self, other: Self) -> Option<Self> {
        self.exactly(other, i128::checked_mul).or_else(|| Self::float(self.to_f64() * other.to_f64()))
    }

    /// Returns the power, or `None` if it is not finite. An integer that overflows becomes a double.
    pub fn checked_pow(self, other: Self) -> Option<Self> {
        self.exactly(other, |base, exponent| base.checked_pow(exponent.try_into().ok()?))
            .or_else(|| Self::float(self.to_f64().powf(other.to_f64())))
    }

    fn exactly(self, other: Self, operation: fn(i128, i128) -> Option<i128>) -> Option<Self> {
        let (Self::Integer(left), Self::Integer(right)) = (self, other) else { return None };
        Self::integer(operation(left, right)?)
    }

    /// Compares by numeric value, so that `1` equals `1.0`.
    pub(crate) fn compare(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Integer(left), Self::Integer(right)) => Some(left.cmp(&right)),
            _ => self.to_f64().partial_cmp(&other.to_f64()),
        }
    }

    /// Appends the normalised spelling. A double has the fewest digits that identify it, and always has a
    /// fraction or an exponent.
    pub fn write_json(self, out: &mut Vec<u8>) {
        match self {
            Self::Integer(value) => out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes()),
            Self::Float(value) => out.extend_from_slice(ryu::Buffer::new().format(value).as_bytes()),
        }
    }
}
