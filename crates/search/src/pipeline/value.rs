//! The values in the rows of a result.

use std::borrow::Cow;
use std::cmp::Ordering;

use crate::Reply;

/// The estimated overhead of one heap allocation.
pub(crate) const ALLOCATION_BYTES: usize = 16;

/// A property of a row. The order is total: numbers, strings, lists, null, missing.
#[derive(Clone, Debug, Default)]
pub(crate) enum Value {
    /// The document has no such field. Replies omit the property.
    #[default]
    Missing,
    Null,
    /// Built by [`Value::number`].
    Number(f64),
    Text(Vec<u8>),
    /// Numbers, strings and nulls. Lists do not nest.
    List(Vec<Value>),
    /// The matches of a JSON path in dialects 3 and 4.
    Json(Box<JsonMatches>),
}

/// Replies contain `array`, while expressions, sorting and grouping use `first`.
#[derive(Clone, Debug)]
pub(crate) struct JsonMatches {
    pub first: Value,
    pub array: Vec<u8>,
}

impl Value {
    /// Returns a number with a single representation of zero and of NaN, so that equal numbers form one group.
    pub(crate) fn number(number: f64) -> Self {
        Self::Number(if number.is_nan() { f64::NAN } else { number + 0.0 })
    }

    pub(crate) fn count(count: usize) -> Self {
        Self::Number(count as f64)
    }

    pub(crate) fn boolean(is_true: bool) -> Self {
        Self::count(usize::from(is_true))
    }

    /// Returns the value that takes part in computations.
    pub(crate) fn operand(&self) -> &Self {
        match self {
            Self::Json(matches) => &matches.first,
            other => other,
        }
    }

    pub(crate) fn is_absent(&self) -> bool {
        matches!(self.operand(), Self::Missing | Self::Null)
    }

    pub(crate) fn is_true(&self) -> bool {
        match self.operand() {
            Self::Number(number) => *number != 0.0,
            Self::Text(text) => !text.is_empty(),
            Self::List(elements) => !elements.is_empty(),
            _ => false,
        }
    }

    /// Returns a number, or the number that a string spells.
    pub(crate) fn as_number(&self) -> Option<f64> {
        match self.operand() {
            Self::Number(number) => Some(*number),
            Self::Text(text) => parse_number(text),
            _ => None,
        }
    }

    /// Returns a string, or a formatted number.
    pub(crate) fn as_text(&self) -> Option<Cow<'_, [u8]>> {
        match self.operand() {
            Self::Number(number) => Some(Cow::Owned(format_number(*number).into_bytes())),
            Self::Text(text) => Some(Cow::Borrowed(text)),
            _ => None,
        }
    }

    /// Returns the elements of a list, nothing for an absent value, and otherwise the value itself.
    pub(crate) fn elements(&self) -> &[Self] {
        match self.operand() {
            Self::List(elements) => elements,
            Self::Missing | Self::Null => &[],
            other => std::slice::from_ref(other),
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Missing | Self::Null | Self::Number(_) => 0,
                Self::Text(text) => ALLOCATION_BYTES + text.len(),
                Self::List(elements) => ALLOCATION_BYTES + memory_bytes(elements),
                Self::Json(json) => 3 * ALLOCATION_BYTES + json.first.memory_bytes() + json.array.len(),
            }
    }

    pub(crate) fn into_reply(self) -> Reply {
        match self {
            Self::Missing | Self::Null => Reply::Null,
            Self::Number(number) => Reply::Bulk(format_number(number).into_bytes()),
            Self::Text(text) => Reply::Bulk(text),
            Self::List(elements) => Reply::Array(elements.into_iter().map(Self::into_reply).collect()),
            Self::Json(matches) => Reply::Bulk(matches.array),
        }
    }

    fn type_order(&self) -> u8 {
        match self {
            Self::Number(_) => 0,
            Self::Text(_) => 1,
            Self::List(_) | Self::Json(_) => 2,
            Self::Null => 3,
            Self::Missing => 4,
        }
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self.operand(), other.operand()) {
            (Self::Number(left), Self::Number(right)) => left.total_cmp(right),
            (Self::Text(left), Self::Text(right)) => left.cmp(right),
            (Self::List(left), Self::List(right)) => left.cmp(right),
            (left, right) => left.type_order().cmp(&right.type_order()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

pub(crate) fn memory_bytes(values: &[Value]) -> usize {
    values.iter().map(Value::memory_bytes).sum()
}

pub(crate) fn parse_number(text: &[u8]) -> Option<f64> {
    str::from_utf8(text).ok()?.trim_ascii().parse().ok().filter(|number: &f64| !number.is_nan())
}

/// Formats a number as Redis does in a row: all digits of a 64-bit integer, and otherwise 12 significant digits.
pub(crate) fn format_number(number: f64) -> String {
    if number.fract() == 0.0 && number.abs() < i64::MAX as f64 {
        return (number as i64).to_string();
    }
    format_significant(number, 12)
}

/// Formats a number like `%.{digits}g` in C.
pub(crate) fn format_significant(number: f64, digits: usize) -> String {
    let scientific = format!("{:.*e}", digits - 1, number.abs());
    let sign = if number < 0.0 { "-" } else { "" };
    let Some((mantissa, Ok(exponent))) = scientific.split_once('e').map(|(m, e)| (m, e.parse::<i32>()))
    else {
        return if number.is_nan() { "nan".to_owned() } else { format!("{sign}inf") };
    };
    let (first, rest) = (&mantissa[..1], mantissa[2..].trim_end_matches('0'));
    let shift = exponent.unsigned_abs() as usize;
    if exponent < -4 || exponent >= digits as i32 {
        let point = if rest.is_empty() { "" } else { "." };
        format!("{sign}{first}{point}{rest}e{exponent:+03}")
    } else if exponent < 0 {
        [sign, &"0.000"[..=shift], first, rest].concat()
    } else if rest.len() <= shift {
        format!("{sign}{first}{rest:0<shift$}")
    } else {
        [sign, first, &rest[..shift], ".", &rest[shift..]].concat()
    }
}
