//! The expression language of `APPLY` and `FILTER`.

mod functions;
mod parser;
mod strings;
#[cfg(test)]
mod tests;
mod time;

use std::borrow::Cow;
use std::cmp::Ordering;

use crate::Result;
use crate::pipeline::{Meter, Value};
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
        parser::parse(text, resolve)
    }

    /// Evaluates the expression for a row. An operand of the wrong type makes the result null.
    pub(crate) fn evaluate<'a>(&'a self, row: &'a [Value], meter: &mut Meter) -> Result<Cow<'a, Value>> {
        let value = match self {
            Self::Literal(value) => Cow::Borrowed(value),
            Self::Column(column) => Cow::Borrowed(&row[*column]),
            Self::Not(operand) => Cow::Owned(Value::boolean(!operand.evaluate(row, meter)?.is_true())),
            Self::Negate(operand) => {
                let number = operand.evaluate(row, meter)?.as_number();
                Cow::Owned(number.map_or(Value::Null, |number| Value::number(-number)))
            }
            Self::Chain(first, rest) => {
                let mut left = first.evaluate(row, meter)?;
                for (operator, right) in rest {
                    left = Cow::Owned(match operator {
                        Operator::Or if left.is_true() => return Ok(Cow::Owned(Value::boolean(true))),
                        Operator::And if !left.is_true() => return Ok(Cow::Owned(Value::boolean(false))),
                        _ => operator.apply(&left, &*right.evaluate(row, meter)?),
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
    fn apply(self, left: &Value, right: &Value) -> Value {
        let test = |holds: fn(Ordering) -> bool| Value::boolean(compare(left, right).is_some_and(holds));
        let compute = |operation: fn(f64, f64) -> f64| match (left.as_number(), right.as_number()) {
            (Some(left), Some(right)) => Value::number(operation(left, right)),
            _ => Value::Null,
        };
        match self {
            Self::Or => Value::boolean(left.is_true() || right.is_true()),
            Self::And => Value::boolean(left.is_true() && right.is_true()),
            Self::Equal => test(Ordering::is_eq),
            Self::NotEqual => Value::boolean(compare(left, right) != Some(Ordering::Equal)),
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

/// Compares operands, as numbers if either is a number. Returns `None` if they are not comparable.
fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    match (left.operand(), right.operand()) {
        (Value::Number(_), _) | (_, Value::Number(_)) => left.as_number()?.partial_cmp(&right.as_number()?),
        (Value::Text(_), Value::Text(_)) | (Value::List(_), Value::List(_)) => Some(left.cmp(right)),
        _ => (left.is_absent() && right.is_absent()).then_some(Ordering::Equal),
    }
}
