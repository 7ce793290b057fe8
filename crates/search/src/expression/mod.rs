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
    Column(usize),
    Not(Box<Expression>),
    Negate(Box<Expression>),
    /// Operators that are applied from left to right. A long chain does not add to the depth of the tree.
    Chain(Box<Expression>, Vec<(Operator, Expression)>),
    Call(Function, Vec<Expression>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    /// `==` and `!=` in the filter of an index, where both are false for a missing field.
    PresentAndEqual,
    PresentAndNotEqual,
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

    /// Like [`Self::parse`], for the `FILTER` of `FT.CREATE`.
    pub(crate) fn parse_index_filter(
        text: &[u8],
        resolve: &mut dyn FnMut(&[u8]) -> Result<usize>,
    ) -> Result<Self> {
        parser::parse(text, resolve, true)
    }

    /// Evaluates the expression for a row. An absent operand makes the result null, and a comparison false.
    ///
    /// # Errors
    /// Fails for an operand of the wrong type, wherever Redis does.
    pub(crate) fn evaluate<'a>(&'a self, row: &'a [Value], meter: &mut Meter) -> Result<Cow<'a, Value>> {
        let value = match self {
            Self::Literal(value) => Cow::Borrowed(value),
            Self::Column(column) => Cow::Borrowed(&row[*column]),
            Self::Not(operand) => Cow::Owned(Value::boolean(!operand.evaluate(row, meter)?.is_true())),
            Self::Negate(operand) => {
                let number = to_number(&*operand.evaluate(row, meter)?)?;
                Cow::Owned(number.map_or(Value::Null, |number| Value::number(-number)))
            }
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
            Self::Call(function, args) => function.call(args, row, meter)?,
        };
        meter.charge_value(&value)?;
        Ok(value)
    }
}

impl Operator {
    fn apply(self, left: &Value, right: &Value) -> Result<Value> {
        let is_equal = || compare(left, right) == Some(Ordering::Equal);
        let are_present = || !matches!(left, Value::Missing) && !matches!(right, Value::Missing);
        let test = |holds: fn(Ordering) -> bool| match compare(left, right) {
            None if !left.is_absent() && !right.is_absent() => {
                // Only NaN gets past these conversions.
                to_number(left).and(to_number(right)).map(|_| Value::boolean(false))
            }
            order => Ok(Value::boolean(order.is_some_and(holds))),
        };
        let compute = |operation: fn(f64, f64) -> f64| -> Result<Value> {
            let operands = to_number(left)?.zip(to_number(right)?);
            Ok(operands.map_or(Value::Null, |(left, right)| Value::number(operation(left, right))))
        };
        match self {
            Self::Or => Ok(Value::boolean(left.is_true() || right.is_true())),
            Self::And => Ok(Value::boolean(left.is_true() && right.is_true())),
            Self::Equal => Ok(Value::boolean(is_equal())),
            Self::NotEqual => Ok(Value::boolean(!is_equal())),
            Self::PresentAndEqual => Ok(Value::boolean(are_present() && is_equal())),
            Self::PresentAndNotEqual => Ok(Value::boolean(are_present() && !is_equal())),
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

/// Converts an operand to a number, or to `None` if it is absent.
fn to_number(value: &Value) -> Result<Option<f64>> {
    match value.as_number() {
        None if !value.is_absent() => {
            Err(Error::invalid(format!("Could not convert {} to a number", describe(value))))
        }
        number => Ok(number),
    }
}

/// Names the type and the content of a value that is not absent, for an error message.
fn describe(value: &Value) -> String {
    let kind = if matches!(value.operand(), Value::Number(_)) { "number" } else { "string" };
    value.as_text().map_or_else(|| "a list".to_owned(), |text| format!("the {kind} `{}`", excerpt(&text)))
}

/// Compares operands, as numbers if either is a number. Returns `None` if they are not comparable.
fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    match (left.operand(), right.operand()) {
        (Value::Number(_), _) | (_, Value::Number(_)) => left.as_number()?.partial_cmp(&right.as_number()?),
        (Value::Text(_), Value::Text(_)) | (Value::List(_), Value::List(_)) => Some(left.cmp(right)),
        _ => (left.is_absent() && right.is_absent()).then_some(Ordering::Equal),
    }
}
