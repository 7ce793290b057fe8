//! Splits a filter expression into tokens.

use std::borrow::Cow;

use super::operator::Operator;
use super::value::{Value, parse_decimal};

#[derive(Debug)]
pub(super) enum Token<'a> {
    Constant(Value<'a>),
    Selector(&'a [u8]),
    Operator(Operator),
    Open,
    Close,
}

/// The unread rest of an expression or of a JSON text.
pub(super) struct Lexer<'a>(pub &'a [u8]);

impl<'a> Lexer<'a> {
    /// The tokens of `text`, or the unread rest after an invalid token.
    pub(super) fn tokenize(text: &'a [u8]) -> Result<Vec<Token<'a>>, &'a [u8]> {
        let (mut lexer, mut tokens) = (Self(text), Vec::new());
        while let Some(first) = lexer.peek() {
            let expects_operand = matches!(tokens.last(), None | Some(Token::Operator(_) | Token::Open));
            tokens.push(lexer.token(first, expects_operand).ok_or(lexer.0)?);
        }
        Ok(tokens)
    }

    /// Skip white space, and return the next byte.
    pub(super) fn peek(&mut self) -> Option<u8> {
        self.take_while(|byte| matches!(byte, b' ' | b'\t'..=b'\r'));
        self.0.first().copied()
    }

    /// Skip white space, and then `text` if it follows.
    pub(super) fn skip(&mut self, text: &str) -> bool {
        self.peek();
        self.0.strip_prefix(text.as_bytes()).map(|rest| self.0 = rest).is_some()
    }

    pub(super) fn take_while(&mut self, accepts: impl Fn(u8) -> bool) -> &'a [u8] {
        let length = self.0.iter().position(|&byte| !accepts(byte)).unwrap_or(self.0.len());
        let (taken, rest) = self.0.split_at(length);
        self.0 = rest;
        taken
    }

    /// Read a string that starts with its quote, and return its content with the escapes unchanged.
    pub(super) fn quoted(&mut self) -> Option<&'a [u8]> {
        let (&quote, text) = self.0.split_first()?;
        let mut end = 0;
        self.0 = &[];
        while *text.get(end)? != quote {
            end += if text[end] == b'\\' { 2 } else { 1 };
        }
        self.0 = &text[end + 1..];
        Some(&text[..end])
    }

    fn token(&mut self, first: u8, expects_operand: bool) -> Option<Token<'a>> {
        let is_negative_number = expects_operand && matches!(self.0, [b'-', b'0'..=b'9', ..]);
        if is_negative_number || matches!(first, b'0'..=b'9' | b'"' | b'\'') {
            return self.literal().map(Token::Constant);
        }
        Some(match first {
            b'.' if self.0.get(1).is_none_or(|&byte| is_name_byte(byte)) && self.skip(".") => {
                Token::Selector(self.take_while(is_name_byte))
            }
            b'[' if self.skip("[") => Token::Constant(self.tuple()?),
            b'(' if self.skip("(") => Token::Open,
            b')' if self.skip(")") => Token::Close,
            b'n' if self.skip("null") => Token::Constant(Value::Null),
            _ => Token::Operator(self.operator()?),
        })
    }

    fn operator(&mut self) -> Option<Operator> {
        let found = Operator::SPELLINGS.into_iter().find(|(spelling, _)| self.skip(spelling));
        if found.is_none() {
            // Redis reports the text after an unknown operator.
            self.take_while(|byte| byte.is_ascii_alphabetic() || b"+-%*/!()<>=|&".contains(&byte));
        }
        found.map(|(_, operator)| operator)
    }

    /// Read a string or a number.
    fn literal(&mut self) -> Option<Value<'a>> {
        match self.peek()? {
            b'"' | b'\'' => self.quoted().map(|text| Value::String(Cow::Borrowed(text))),
            b'-' | b'0'..=b'9' => {
                let sign = if self.skip("-") { -1.0 } else { 1.0 };
                let digits = self.take_while(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E'));
                Some(Value::Number(sign * parse_decimal(digits)?))
            }
            _ => None,
        }
    }

    /// Read the rest of an array of literals.
    fn tuple(&mut self) -> Option<Value<'a>> {
        let mut elements = Vec::new();
        while !self.skip("]") {
            elements.push(self.literal()?);
            if !self.skip(",") && self.peek()? != b']' {
                return None;
            }
        }
        Some(Value::Tuple(elements))
    }
}

fn is_name_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-')
}
