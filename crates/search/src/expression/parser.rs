//! A recursive-descent parser for expressions.

use super::functions::Function;
use super::{Expression, Operator};
use crate::error::excerpt;
use crate::pipeline::Value;
use crate::pipeline::value::parse_number;
use crate::{Error, Result};

/// The deepest nesting of parentheses, calls and unary operators.
const DEPTH_MAX: usize = 32;

/// The number of the first [`LEVELS`] that have the logical operators and the comparisons.
const PREDICATE_LEVELS: usize = 3;

/// The left-associative operators, from the lowest precedence to the highest.
const LEVELS: [&[(&str, Operator)]; 5] = [
    &[("||", Operator::Or)],
    &[("&&", Operator::And)],
    &[
        ("==", Operator::Equal),
        ("!=", Operator::NotEqual),
        ("<=", Operator::LessOrEqual),
        (">=", Operator::GreaterOrEqual),
        ("<", Operator::Less),
        (">", Operator::Greater),
    ],
    &[("+", Operator::Add), ("-", Operator::Subtract)],
    &[("*", Operator::Multiply), ("/", Operator::Divide), ("%", Operator::Remainder)],
];

pub(super) fn parse(
    text: &[u8],
    resolve: &mut dyn FnMut(&[u8]) -> Result<usize>,
    is_index_filter: bool,
) -> Result<Expression> {
    let mut parser = Parser { text, rest: text, depth: 0, resolve, is_index_filter };
    let expression = parser.binary(0)?;
    if !parser.rest.trim_ascii_start().is_empty() {
        return Err(parser.expected("an operator"));
    }
    Ok(expression)
}

struct Parser<'a> {
    text: &'a [u8],
    rest: &'a [u8],
    depth: usize,
    resolve: &'a mut dyn FnMut(&[u8]) -> Result<usize>,
    is_index_filter: bool,
}

impl<'a> Parser<'a> {
    fn binary(&mut self, level: usize) -> Result<Expression> {
        let Some(operators) = LEVELS.get(level) else { return self.unary() };
        let mut first = self.binary(level + 1)?;
        let mut rest = Vec::new();
        while let Some(&(_, operator)) = operators.iter().find(|(symbol, _)| self.eat(symbol)) {
            let mut operand = self.binary(level + 1)?;
            if self.is_index_filter && level < PREDICATE_LEVELS {
                first.allow_missing();
                operand.allow_missing();
            }
            rest.push((operator, operand));
        }
        Ok(if rest.is_empty() { first } else { Expression::Chain(Box::new(first), rest) })
    }

    fn unary(&mut self) -> Result<Expression> {
        if self.depth > DEPTH_MAX {
            return Err(Error::invalid(format!(
                "An expression may be nested at most {DEPTH_MAX} levels deep"
            )));
        }
        self.depth += 1;
        let expression = if self.eat("!") {
            Expression::Not(Box::new(self.unary()?))
        } else if self.eat("-") {
            Expression::Negate(Box::new(self.unary()?))
        } else if self.eat("+") {
            self.unary()?
        } else {
            let base = self.operand()?;
            if self.eat("^") {
                Expression::Chain(Box::new(base), vec![(Operator::Power, self.unary()?)])
            } else {
                base
            }
        };
        self.depth -= 1;
        Ok(expression)
    }

    fn operand(&mut self) -> Result<Expression> {
        if self.eat("(") {
            let inner = self.binary(0)?;
            return if self.eat(")") { Ok(inner) } else { Err(self.expected("`)`")) };
        }
        if self.eat("@") {
            let name = self.unescape_while(|byte| is_name_byte(byte) || byte == b'.');
            if name.is_empty() {
                return Err(self.expected("a property name"));
            }
            return Ok(Expression::Property((self.resolve)(&name)?, name.into()));
        }
        match self.rest.first() {
            Some(&quote @ (b'"' | b'\'')) => {
                self.rest = &self.rest[1..];
                let text = self.unescape_while(|byte| byte != quote);
                self.rest = self.rest.get(1..).ok_or_else(|| self.expected("a closing quote"))?;
                Ok(Expression::Literal(Value::Text(text)))
            }
            Some(b'0'..=b'9' | b'.') => self.number(),
            Some(byte) if byte.is_ascii_alphabetic() => self.word(),
            _ => Err(self.expected("a value")),
        }
    }

    fn number(&mut self) -> Result<Expression> {
        let mut previous = 0;
        let text = self.take_while(|byte| {
            let is_exponent_sign = matches!(byte, b'+' | b'-') && matches!(previous, b'e' | b'E');
            previous = byte;
            matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E') || is_exponent_sign
        });
        let number = parse_number(text).ok_or_else(|| self.expected("a number"))?;
        Ok(Expression::Literal(Value::number(number)))
    }

    fn word(&mut self) -> Result<Expression> {
        let name = self.take_while(is_name_byte);
        if name.eq_ignore_ascii_case(b"inf") {
            return Ok(Expression::Literal(Value::number(f64::INFINITY)));
        }
        if name.eq_ignore_ascii_case(b"null") {
            return Ok(Expression::Literal(Value::Null));
        }
        if !self.eat("(") {
            let name = excerpt(name);
            return Err(Error::invalid(format!(
                "Unknown symbol `{name}`: start a property with @, or quote a string"
            )));
        }
        let mut args = Vec::new();
        while !self.eat(")") {
            if !args.is_empty() && !self.eat(",") {
                return Err(self.expected("`,` or `)`"));
            }
            args.push(self.binary(0)?);
        }
        if name.eq_ignore_ascii_case(b"exists") {
            args.iter_mut().for_each(Expression::allow_missing);
        }
        Ok(Expression::Call(Function::find(name, args.len())?, excerpt(name).into(), args))
    }

    fn eat(&mut self, symbol: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
        self.rest.strip_prefix(symbol.as_bytes()).map(|rest| self.rest = rest).is_some()
    }

    fn take_while(&mut self, mut accept: impl FnMut(u8) -> bool) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at(self.rest.iter().take_while(|&&byte| accept(byte)).count());
        self.rest = rest;
        taken
    }

    /// Consumes accepted bytes, and punctuation or white space after a backslash.
    fn unescape_while(&mut self, accept: impl Fn(u8) -> bool) -> Vec<u8> {
        let mut text = Vec::new();
        loop {
            let (byte, rest) = match self.rest {
                [b'\\', byte, rest @ ..] if byte.is_ascii_punctuation() || byte.is_ascii_whitespace() => {
                    (byte, rest)
                }
                [byte, rest @ ..] if accept(*byte) => (byte, rest),
                _ => return text,
            };
            text.push(*byte);
            self.rest = rest;
        }
    }

    fn expected(&self, what: &str) -> Error {
        let offset = self.text.len() - self.rest.len();
        Error::invalid(format!(
            "Syntax error at offset {offset} of `{}`: expected {what}",
            excerpt(self.text)
        ))
    }
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}
