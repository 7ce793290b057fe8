//! The JSON parser behind `cjson.decode`.

use super::json::Options;
use super::number_format::read_number;
use super::{DEPTH_MAX, PreemptionTicker};
use crate::function::{NativeResult, RaisedError};
use crate::stack::Stack;

/// `cjson.decode(text)`
pub(super) fn decode(stack: &mut Stack<'_>) -> NativeResult {
    if stack.len() != 1 {
        return Err(RaisedError::Argument(1, "expected 1 argument".to_owned()));
    }
    let text = stack.bytes_argument(1)?.to_vec();
    if text.len() >= 2 && text[..2].contains(&0) {
        return RaisedError::text("JSON parser does not support UTF-16 or UTF-32");
    }
    let mut decoder = Decoder {
        text: &text,
        at: 0,
        options: stack.context().json.get(),
        ticker: PreemptionTicker::default(),
    };
    let (token, at) = decoder.next_token();
    decoder.parse_value(stack, token, at, 0)?;
    match decoder.next_token() {
        (Token::End, _) => Ok(1),
        (other, at) => other.unexpected_error(at, "the end"),
    }
}

enum Token {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    String(Vec<u8>),
    Number(f64),
    Boolean(bool),
    Null,
    Colon,
    Comma,
    End,
    Error(&'static str),
}

impl Token {
    /// Returns the error for finding this token instead of `expected`.
    fn unexpected_error<T>(&self, at: usize, expected: &str) -> Result<T, RaisedError> {
        let found = match self {
            Self::ObjectBegin => "T_OBJ_BEGIN",
            Self::ObjectEnd => "T_OBJ_END",
            Self::ArrayBegin => "T_ARR_BEGIN",
            Self::ArrayEnd => "T_ARR_END",
            Self::String(_) => "T_STRING",
            Self::Number(_) => "T_NUMBER",
            Self::Boolean(_) => "T_BOOLEAN",
            Self::Null => "T_NULL",
            Self::Colon => "T_COLON",
            Self::Comma => "T_COMMA",
            Self::End => "T_END",
            Self::Error(reason) => reason,
        };
        RaisedError::text(format!("Expected {expected} but found {found} at character {}", at + 1))
    }
}

struct Decoder<'t> {
    text: &'t [u8],
    at: usize,
    options: Options,
    ticker: PreemptionTicker,
}

impl Decoder<'_> {
    /// Parses the value that starts with `token` and pushes it.
    fn parse_value(
        &mut self,
        stack: &mut Stack<'_>,
        token: Token,
        at: usize,
        depth: i32,
    ) -> Result<(), RaisedError> {
        self.ticker.tick(stack)?;
        match token {
            Token::String(text) => stack.push_bytes(&text),
            Token::Number(value) => stack.push_number(value),
            Token::Boolean(value) => stack.push_boolean(value),
            Token::Null => stack.push_pointer(std::ptr::null_mut()),
            Token::ObjectBegin => self.parse_object(stack, depth + 1)?,
            Token::ArrayBegin => self.parse_array(stack, depth + 1)?,
            other => return other.unexpected_error(at, "value"),
        }
        Ok(())
    }

    fn begin_table(&self, stack: &mut Stack<'_>, depth: i32) -> Result<(), RaisedError> {
        if depth > self.options.decode_depth_max.min(DEPTH_MAX) || !stack.reserve(4) {
            return RaisedError::text(format!(
                "Found too many nested data structures ({depth}) at character {}",
                self.at
            ));
        }
        stack.push_table(0, 0);
        Ok(())
    }

    fn parse_object(&mut self, stack: &mut Stack<'_>, depth: i32) -> Result<(), RaisedError> {
        self.begin_table(stack, depth)?;
        let (mut token, mut at) = self.next_token();
        if matches!(token, Token::ObjectEnd) {
            return Ok(());
        }
        loop {
            let Token::String(key) = token else { return token.unexpected_error(at, "object key string") };
            stack.push_bytes(&key);
            match self.next_token() {
                (Token::Colon, _) => {}
                (other, at) => return other.unexpected_error(at, "colon"),
            }
            let (first, first_at) = self.next_token();
            self.parse_value(stack, first, first_at, depth)?;
            stack.set(-3);
            match self.next_token() {
                (Token::ObjectEnd, _) => return Ok(()),
                (Token::Comma, _) => {}
                (other, at) => return other.unexpected_error(at, "comma or object end"),
            }
            (token, at) = self.next_token();
        }
    }

    fn parse_array(&mut self, stack: &mut Stack<'_>, depth: i32) -> Result<(), RaisedError> {
        self.begin_table(stack, depth)?;
        let (mut token, mut at) = self.next_token();
        if matches!(token, Token::ArrayEnd) {
            return Ok(());
        }
        for index in 1.. {
            self.parse_value(stack, token, at, depth)?;
            stack.set_element(-2, index);
            match self.next_token() {
                (Token::ArrayEnd, _) => break,
                (Token::Comma, _) => {}
                (other, at) => return other.unexpected_error(at, "comma or array end"),
            }
            (token, at) = self.next_token();
        }
        Ok(())
    }

    /// Returns the byte at offset `at`, or 0 past the end, like the terminator of a C string.
    fn byte_at(&self, at: usize) -> u8 {
        self.text.get(at).copied().unwrap_or(0)
    }

    /// Reads the next token and returns it with its offset. For an error token, the offset is that of the
    /// error.
    fn next_token(&mut self) -> (Token, usize) {
        while matches!(self.byte_at(self.at), b' ' | b'\t' | b'\n' | b'\r') {
            self.at += 1;
        }
        let at = self.at;
        let single = match self.byte_at(at) {
            b'{' => Token::ObjectBegin,
            b'}' => Token::ObjectEnd,
            b'[' => Token::ArrayBegin,
            b']' => Token::ArrayEnd,
            b',' => Token::Comma,
            b':' => Token::Colon,
            0 => return (Token::End, at),
            b'"' => {
                let token = self.parse_string();
                let offset = if matches!(token, Token::Error(_)) { self.at } else { at };
                return (token, offset);
            }
            b'-' | b'0'..=b'9' => return (self.parse_number(), at),
            _ => return (self.parse_literal(), at),
        };
        self.at += 1;
        (single, at)
    }

    fn parse_literal(&mut self) -> Token {
        for (word, token) in
            [("true", Token::Boolean(true)), ("false", Token::Boolean(false)), ("null", Token::Null)]
        {
            if self.text[self.at..].starts_with(word.as_bytes()) {
                self.at += word.len();
                return token;
            }
        }
        let may_be_number = matches!(self.byte_at(self.at), b'+' | b'i' | b'I' | b'n' | b'N');
        if self.options.decode_invalid && may_be_number && self.is_invalid_number() {
            return self.parse_number();
        }
        Token::Error("invalid token")
    }

    /// Returns true if the input continues with a number that `strtod` accepts but JSON does not.
    fn is_invalid_number(&self) -> bool {
        let rest = &self.text[self.at..];
        let unsigned = rest.strip_prefix(b"-").unwrap_or(rest);
        let word = unsigned.get(..3).unwrap_or_default();
        match unsigned.first() {
            Some(b'+') => true,
            Some(b'0') => unsigned.get(1).is_some_and(|next| matches!(next, b'x' | b'X' | b'0'..=b'9')),
            _ => word.eq_ignore_ascii_case(b"inf") || word.eq_ignore_ascii_case(b"nan"),
        }
    }

    fn parse_number(&mut self) -> Token {
        if !self.options.decode_invalid && self.is_invalid_number() {
            return Token::Error("invalid number");
        }
        match read_number(&self.text[self.at..]) {
            Some((value, length)) => {
                self.at += length;
                Token::Number(value)
            }
            None => Token::Error("invalid number"),
        }
    }

    fn parse_string(&mut self) -> Token {
        self.at += 1;
        let mut text = Vec::new();
        loop {
            let rest = &self.text[self.at..];
            let Some(plain) = rest.iter().position(|byte| matches!(byte, b'"' | b'\\' | 0)) else {
                self.at = self.text.len();
                return Token::Error("unexpected end of string");
            };
            text.extend_from_slice(&rest[..plain]);
            self.at += plain;
            match rest[plain] {
                b'"' => {
                    self.at += 1;
                    return Token::String(text);
                }
                b'\\' => {
                    if let Err(reason) = self.parse_escape(&mut text) {
                        return Token::Error(reason);
                    }
                }
                _ => return Token::Error("unexpected end of string"),
            }
        }
    }

    fn parse_escape(&mut self, text: &mut Vec<u8>) -> Result<(), &'static str> {
        let letter = match self.byte_at(self.at + 1) {
            letter @ (b'"' | b'\\' | b'/') => letter,
            b'b' => 0x08,
            b't' => b'\t',
            b'n' => b'\n',
            b'f' => 0x0C,
            b'r' => b'\r',
            b'u' => {
                let (letter, length) = self.parse_unicode_escape().ok_or("invalid unicode escape code")?;
                text.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
                self.at += length;
                return Ok(());
            }
            _ => return Err("invalid escape code"),
        };
        text.push(letter);
        self.at += 2;
        Ok(())
    }

    /// Decodes a `\uXXXX` escape or a surrogate pair. Returns the character and the length of the escape.
    fn parse_unicode_escape(&self) -> Option<(char, usize)> {
        let unit = |at: usize| {
            let digits = self.text.get(at + 2..at + 6)?;
            let is_escape =
                self.text.get(at..at + 2) == Some(b"\\u") && digits.iter().all(u8::is_ascii_hexdigit);
            is_escape.then(|| u32::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok())?
        };
        let first = unit(self.at)?;
        if !(0xD800..0xE000).contains(&first) {
            return Some((char::from_u32(first)?, 6));
        }
        let second =
            unit(self.at + 6).filter(|second| (0xDC00..0xE000).contains(second) && first < 0xDC00)?;
        Some((char::from_u32(0x1_0000 + ((first & 0x3FF) << 10) + (second & 0x3FF))?, 12))
    }
}
