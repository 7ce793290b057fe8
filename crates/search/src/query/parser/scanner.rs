//! Reads the bytes of a query.

use std::fmt::Display;

use crate::error::excerpt;
use crate::text::{is_word_byte, read_word};
use crate::{Error, Result};

#[derive(Clone, Copy)]
pub(super) struct Scanner<'a> {
    text: &'a [u8],
    offset: usize,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a [u8]) -> Self {
        Self { text, offset: 0 }
    }

    pub(super) fn rest(&self) -> &'a [u8] {
        &self.text[self.offset..]
    }

    /// Consumes `len` bytes, which must exist.
    pub(super) fn take(&mut self, len: usize) -> &'a [u8] {
        self.offset += len;
        &self.text[self.offset - len..self.offset]
    }

    pub(super) fn take_while(&mut self, accept: impl Fn(u8) -> bool) -> &'a [u8] {
        self.take(self.rest().iter().take_while(|&&byte| accept(byte)).count())
    }

    pub(super) fn skip_spaces(&mut self) {
        self.take_while(|byte| byte.is_ascii_whitespace());
    }

    /// Skips spaces and the punctuation that is not an operator, which separates words as it does in documents.
    pub(super) fn skip_separators(&mut self) {
        loop {
            let is_significant = match self.rest() {
                [] | [b'=', b'>', ..] => true,
                [b'$', rest @ ..] => rest.first().is_some_and(|&byte| is_word_byte(byte)),
                [b'\\', ..] => self.is_at_word(),
                [b'\'', rest @ ..] => !self.follows_word() && rest.contains(&b'\''),
                [byte, ..] => is_word_byte(*byte) || b"()|-~@*%\"{}[]:;".contains(byte),
            };
            if is_significant {
                return;
            }
            self.offset += 1;
        }
    }

    /// Consumes `token` if it comes next, without skipping spaces.
    pub(super) fn eat_adjacent(&mut self, token: &str) -> bool {
        let is_next = self.rest().starts_with(token.as_bytes());
        self.offset += if is_next { token.len() } else { 0 };
        is_next
    }

    pub(super) fn eat(&mut self, token: &str) -> bool {
        self.skip_spaces();
        self.eat_adjacent(token)
    }

    /// Consumes two tokens, or neither.
    pub(super) fn eat_pair(&mut self, first: &str, second: &str) -> bool {
        let mut ahead = *self;
        let is_next = (ahead.eat_keyword(first) || ahead.eat(first)) && ahead.eat(second);
        if is_next {
            *self = ahead;
        }
        is_next
    }

    /// Consumes the next word if it equals `keyword`, ignoring case.
    pub(super) fn eat_keyword(&mut self, keyword: &str) -> bool {
        self.skip_spaces();
        let is_next = read_word(self.rest()).eq_ignore_ascii_case(keyword.as_bytes());
        self.offset += if is_next { keyword.len() } else { 0 };
        is_next
    }

    pub(super) fn expect(&mut self, token: &str) -> Result<()> {
        if self.eat(token) { Ok(()) } else { Err(self.error(format_args!("expected `{token}`"))) }
    }

    pub(super) fn is_at_word(&self) -> bool {
        !read_word(&self.rest()[..self.rest().len().min(2)]).is_empty()
    }

    /// Consumes a word, and returns it with its escapes.
    pub(super) fn word(&mut self, what: &str) -> Result<&'a [u8]> {
        match read_word(self.rest()).len() {
            0 => Err(self.error(format_args!("expected {what}"))),
            len => Ok(self.take(len)),
        }
    }

    /// Consumes a string in single or double quotes if one comes next, and returns its content with its escapes.
    pub(super) fn quoted(&mut self) -> Result<Option<&'a [u8]>> {
        let [quote @ (b'"' | b'\''), rest @ ..] = self.rest() else { return Ok(None) };
        // If every later quote is escaped, the last one closes the string. redisvl relies on this for `"x\"`.
        let end = find_unescaped(rest, &[*quote]).or_else(|| rest.iter().rposition(|byte| byte == quote));
        let end = end.ok_or_else(|| self.error("the quote is not closed"))?;
        self.offset += end + 2;
        Ok(Some(&rest[..end]))
    }

    pub(super) fn error(&self, reason: impl Display) -> Error {
        if self.rest().is_empty() {
            return Error::invalid(format!(
                "Syntax error at offset {}, the end of the query: {reason}",
                self.offset
            ));
        }
        let near = excerpt(&self.rest()[..self.rest().len().min(24)]);
        Error::invalid(format!("Syntax error at offset {} near `{near}`: {reason}", self.offset))
    }

    fn follows_word(&self) -> bool {
        self.text[..self.offset].last().is_some_and(|&byte| is_word_byte(byte))
    }
}

/// The position of the first of `targets` that no backslash escapes.
pub(super) fn find_unescaped(text: &[u8], targets: &[u8]) -> Option<usize> {
    let mut position = 0;
    while !targets.contains(text.get(position)?) {
        position += if text[position] == b'\\' { 2 } else { 1 };
    }
    Some(position)
}
