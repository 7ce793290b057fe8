//! The values of filter expressions, and the conversions between them.

use std::borrow::Cow;

use super::attributes;
use crate::set::query::OPERATION_WORK;

/// Longer text is never a number.
const NUMBER_BYTES_MAX: usize = 255;

#[derive(Clone, Debug)]
pub(super) enum Value<'a> {
    Null,
    Number(f64),
    String(Cow<'a, [u8]>),
    /// An array in the expression.
    Tuple(Vec<Value<'a>>),
    /// The text of a valid array in the attributes. It stays unparsed, so that it needs no memory.
    Array(&'a [u8]),
}

impl Value<'_> {
    pub(super) fn is_true(&self) -> bool {
        match self {
            Self::Null => false,
            Self::Number(number) => *number != 0.0,
            Self::String(text) => !text.is_empty(),
            Self::Tuple(_) | Self::Array(_) => true,
        }
    }

    /// The numeric value, which is 0 for anything but a number or a string that spells one.
    pub(super) fn to_number(&self) -> f64 {
        match self {
            Self::Number(number) => *number,
            Self::String(text) if text.len() <= NUMBER_BYTES_MAX => {
                let text = text.trim_ascii_start();
                parse_decimal(text).or_else(|| parse_hexadecimal(text)).unwrap_or(0.0)
            }
            _ => 0.0,
        }
    }

    pub(super) fn equals(&self, other: &Value<'_>) -> bool {
        match (self, other) {
            (Self::String(a), Value::String(b)) => a == b,
            (Self::Null, Value::Null) => true,
            (Self::Null, _) | (_, Value::Null) => false,
            _ => self.to_number() == other.to_number(),
        }
    }

    /// Whether `item` is an element of this array or a substring of this string.
    pub(super) fn contains(&self, item: &Value<'_>) -> bool {
        match (self, item) {
            (Self::Tuple(elements), _) => elements.iter().any(|element| element.equals(item)),
            (Self::Array(text), _) => attributes::any_element(text, |element| element.equals(item)),
            (Self::String(text), Value::String(part)) => memchr::memmem::find(text, part).is_some(),
            _ => false,
        }
    }

    /// The approximate work of an operation on this value, in bytes compared.
    pub(super) fn work(&self) -> usize {
        match self {
            Self::Null | Self::Number(_) => 0,
            Self::String(text) => text.len(),
            Self::Tuple(elements) => elements.len() * OPERATION_WORK,
            Self::Array(text) => text.len(),
        }
    }
}

pub(super) fn parse_decimal(text: &[u8]) -> Option<f64> {
    if text.len() > NUMBER_BYTES_MAX { None } else { str::from_utf8(text).ok()?.parse().ok() }
}

fn parse_hexadecimal(text: &[u8]) -> Option<f64> {
    let digits = text.strip_prefix(b"0x").or(text.strip_prefix(b"0X"))?;
    digits
        .iter()
        .try_fold(0.0, |number, &digit| Some(number * 16.0 + f64::from(char::from(digit).to_digit(16)?)))
}
