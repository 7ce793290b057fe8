//! The expression language of `APPLY` and `FILTER`.

mod functions;
mod parser;
mod strings;
#[cfg(test)]
mod tests;
mod time;

use std::borrow::Cow;
use std::cmp::Ordering;

use crate::error::excerpt;
use crate::pipeline::{Meter, Value};
use crate::{Error, Result};
use functions::Function;

#[derive(Debug)]
pub(crate) enum Expression {
    Literal(Value),
    /// A column, and its name for the error if the row has no value in it.
    Property(usize, Box<[u8]>),
    /// A column whose value may be missing.
    OptionalProperty(usize),
    Not(Box<Expression>),
    Negate(Box<Expression>),
    /// Operators that are applied from left to right. A long chain does not add to the depth of the tree.
    Chain(Box<Expression>, Vec<(Operator, Expression)>),
    /// A function, its name for errors, and its arguments.
    Call(Function, Box<str>, Vec<Expression>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

impl Expression {
    /// Parses an expression. `resolve` returns the column of a property.
    pub(crate) fn parse(text: &[u8], resolve: &mut dyn FnMut(&[u8]) -> Result<usize>) -> Result<Self> {
        parser::parse(text, resolve, false)
    }

    /// Like [`Self::parse`], for the `FILTER` of `FT.CREATE`, in which a comparison with a missing field is false.
    pub(crate) fn parse_index_filter(
        text: &[u8],
        resolve: &mut dyn FnMut(&[u8]) -> Result<usize>,
    ) -> Result<Self> {
        parser::parse(text, resolve, true)
    }

    /// Evaluates the expression for a row.
    ///
    /// # Errors
    /// Fails for a missing property or an operand of the wrong type, wherever Redis does.
    pub(crate) fn evaluate<'a>(&'a self, row: &'a [Value], meter: &mut Meter) -> Result<Cow<'a, Value>> {
        let value = match self {
            Self::Literal(value) => Cow::Borrowed(value),
            Self::Property(column, name) if matches!(row[*column], Value::Missing) => {
                return Err(Error::invalid(format!(
                    "Could not find the value for a parameter name, consider using EXISTS if applicable for {}",
                    excerpt(name)
                )));
            }
            Self::Property(column, _) | Self::OptionalProperty(column) => Cow::Borrowed(&row[*column]),
            Self::Not(operand) => Cow::Owned(Value::boolean(!operand.evaluate(row, meter)?.is_true())),
            Self::Negate(operand) => Cow::Owned(Value::number(-to_number(&*operand.evaluate(row, meter)?)?)),
            Self::Chain(first, rest) => {
                let mut left = first.evaluate(row, meter)?;
                for (operator, right) in rest {
                    left = Cow::Owned(match operator {
                        Operator::Or if left.is_true() => return Ok(Cow::Owned(Value::boolean(true))),
                        Operator::And if !left.is_true() => return Ok(Cow::Owned(Value::boolean(false))),
                        _ => operator.apply(&left, &*right.evaluate(row, meter)?)?,
                    });
                }
                left
            }
            Self::Call(function, name, args) => function.call(name, args, row, meter)?,
        };
        meter.charge_value(&value)?;
        Ok(value)
    }

    /// Makes a bare property evaluate to [`Value::Missing`] instead of failing.
    fn allow_missing(&mut self) {
        if let Self::Property(column, _) = *self {
            *self = Self::OptionalProperty(column);
        }
    }
}

impl Operator {
    fn apply(self, left: &Value, right: &Value) -> Result<Value> {
        let is_equal = || compare(left, right) == Some(Ordering::Equal);
        let test = |holds: fn(Ordering) -> bool| match compare(left, right) {
            // Only NaN gets past these conversions.
            None => to_number(left).and(to_number(right)).map(|_| Value::boolean(false)),
            Some(order) => Ok(Value::boolean(holds(order))),
        };
        let compute = |operation: fn(f64, f64) -> f64| -> Result<Value> {
            Ok(Value::number(operation(to_number(left)?, to_number(right)?)))
        };
        match self {
            Self::Or => Ok(Value::boolean(left.is_true() || right.is_true())),
            Self::And => Ok(Value::boolean(left.is_true() && right.is_true())),
            _ if matches!(left, Value::Missing) || matches!(right, Value::Missing) => {
                Ok(Value::boolean(false))
            }
            Self::Equal => Ok(Value::boolean(is_equal())),
            Self::NotEqual => Ok(Value::boolean(!is_equal())),
            Self::Less => test(Ordering::is_lt),
            Self::LessOrEqual => test(Ordering::is_le),
            Self::Greater => test(Ordering::is_gt),
            Self::GreaterOrEqual => test(Ordering::is_ge),
            Self::Add => compute(|left, right| left + right),
            Self::Subtract => compute(|left, right| left - right),
            Self::Multiply => compute(|left, right| left * right),
            Self::Divide => compute(|left, right| left / right),
            Self::Remainder => compute(|left, right| left % right),
            Self::Power => compute(f64::powf),
        }
    }
}

fn to_number(value: &Value) -> Result<f64> {
    value
        .as_number()
        .ok_or_else(|| Error::invalid(format!("Could not convert {} to a number", describe(value))))
}

/// Names the type and the content of a value, for an error message.
fn describe(value: &Value) -> String {
    let kind = if matches!(value.operand(), Value::Number(_)) { "number" } else { "string" };
    match value.as_text() {
        Some(text) => format!("the {kind} `{}`", excerpt(&text)),
        None if value.is_absent() => "null (see exists)".to_owned(),
        None => "a list".to_owned(),
    }
}

/// Compares operands, as numbers if either is a number. Null is the smallest value. Returns `None` if they are not
/// comparable.
fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    match (left.operand(), right.operand()) {
        (Value::Null, _) | (_, Value::Null) => Some(right.is_absent().cmp(&left.is_absent())),
        (Value::Number(_), _) | (_, Value::Number(_)) => left.as_number()?.partial_cmp(&right.as_number()?),
        (Value::Text(_), Value::Text(_)) | (Value::List(_), Value::List(_)) => Some(left.cmp(right)),
        _ => None,
    }
}
