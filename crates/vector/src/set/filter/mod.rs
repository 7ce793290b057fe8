//! The expressions of `VSIM ... FILTER`, such as `.year > 1950 and .genre in ["drama", "crime"]`.
//!
//! An expression is compiled to postfix order, so neither compilation nor evaluation recurses.

mod attributes;
mod lexer;
mod operator;
mod value;

use std::borrow::Cow;

use self::lexer::{Lexer, Token};
use self::operator::Operator;
use self::value::Value;
use super::query::OPERATION_WORK;

const EXPRESSION_BYTES_MAX: usize = 1 << 20;

/// A compiled filter.
#[derive(Debug)]
pub struct Expression<'a> {
    /// Each operator has its operands, and one value remains at the end.
    steps: Vec<Step<'a>>,
}

#[derive(Debug)]
enum Step<'a> {
    Constant(Value<'a>),
    Selector(&'a [u8]),
    Operator(Operator),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpressionError<'a> {
    /// The expression is invalid. `near` is its unread rest, or all of it.
    Syntax {
        near: &'a [u8],
    },
    TooLong {
        limit_bytes: usize,
    },
}

impl<'a> Expression<'a> {
    /// Compile `text`, which ends at its first NUL, as in Redis.
    ///
    /// # Errors
    /// Fails if the expression is invalid or longer than 1 MiB.
    pub fn parse(text: &'a [u8]) -> Result<Self, ExpressionError<'a>> {
        if text.len() > EXPRESSION_BYTES_MAX {
            return Err(ExpressionError::TooLong { limit_bytes: EXPRESSION_BYTES_MAX });
        }
        let text = &text[..memchr::memchr(0, text).unwrap_or(text.len())];
        let error =
            |rest: &'a [u8]| ExpressionError::Syntax { near: if rest.is_empty() { text } else { rest } };
        let steps = to_postfix(Lexer::tokenize(text).map_err(error)?).filter(|steps| is_balanced(steps));
        steps.map(|steps| Self { steps }).ok_or(error(text))
    }

    /// Evaluate the expression for the JSON object `attributes`. The result is false if a selected member is
    /// missing or unreadable, or once `charge`, which receives the work of each step, returns false.
    pub(super) fn matches(&self, attributes: &[u8], charge: &dyn Fn(usize) -> bool) -> bool {
        self.evaluate(attributes, charge).is_some_and(|value| value.is_true())
    }

    fn evaluate<'v>(
        &'v self,
        attributes: &'v [u8],
        charge: &dyn Fn(usize) -> bool,
    ) -> Option<Cow<'v, Value<'v>>> {
        let mut stack: Vec<Cow<'v, Value<'v>>> = Vec::new();
        for step in &self.steps {
            let (value, work) = match step {
                Step::Constant(value) => (Some(Cow::Borrowed(value)), 0),
                Step::Selector(name) => {
                    (attributes::member(attributes, name).map(Cow::Owned), attributes.len())
                }
                Step::Operator(operator) => {
                    let right = stack.pop()?;
                    let left = if operator.is_unary() { Cow::Owned(Value::Null) } else { stack.pop()? };
                    let result = Value::Number(operator.apply(&left, &right));
                    (Some(Cow::Owned(result)), left.work() + right.work())
                }
            };
            charge(OPERATION_WORK + work).then_some(())?;
            stack.push(value?);
        }
        stack.pop()
    }
}

/// Reorder tokens with Dijkstra's shunting-yard algorithm. Returns `None` if the parentheses do not match.
fn to_postfix(tokens: Vec<Token<'_>>) -> Option<Vec<Step<'_>>> {
    let mut steps = Vec::with_capacity(tokens.len());
    // `None` is an opening parenthesis.
    let mut pending: Vec<Option<Operator>> = Vec::new();
    for token in tokens {
        match token {
            Token::Constant(value) => steps.push(Step::Constant(value)),
            Token::Selector(name) => steps.push(Step::Selector(name)),
            Token::Open => pending.push(None),
            Token::Close => {
                while let Some(operator) = pending.pop()? {
                    steps.push(Step::Operator(operator));
                }
            }
            Token::Operator(operator) => {
                let binds_first =
                    |earlier: &mut Option<Operator>| earlier.is_some_and(|it| it.precedes(operator));
                while let Some(earlier) = pending.pop_if(binds_first).flatten() {
                    steps.push(Step::Operator(earlier));
                }
                pending.push(Some(operator));
            }
        }
    }
    for operator in pending.into_iter().rev() {
        steps.push(Step::Operator(operator?));
    }
    Some(steps)
}

/// Whether each operator has its operands, and exactly one value remains.
fn is_balanced(steps: &[Step<'_>]) -> bool {
    let depth = steps.iter().try_fold(0usize, |depth, step| match step {
        Step::Operator(operator) => Some(depth.checked_sub(if operator.is_unary() { 1 } else { 2 })? + 1),
        _ => Some(depth + 1),
    });
    depth == Some(1)
}
