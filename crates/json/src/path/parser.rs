//! Parses the segments of a path.

use super::{Segment, Selector};
use crate::PathError;
use crate::string::{decode_escape, write_quoted};

const PATH_BYTES_MAX: usize = 64 << 10;
/// The characters that end a name in dot notation, in addition to whitespace.
const NAME_DELIMITERS: &[u8] = b".[]()*,'\"~";
/// The characters that also end such a name inside a filter.
const OPERATOR_CHARACTERS: &[u8] = b"=!<>&|+/%";

pub(super) type Parsed<T> = Result<T, PathError>;

/// Returns the segments, and whether a filter refers to the root.
pub(super) fn parse(text: &str, is_legacy: bool) -> Parsed<(Vec<Segment>, bool)> {
    let mut parser =
        Parser { text, at: usize::from(!is_legacy), nesting: 0, regex_count: 0, refers_to_root: false };
    if text.len() > PATH_BYTES_MAX {
        return parser.fail("the path is longer than 64 KiB");
    }
    let mut segments = Vec::new();
    if is_legacy && !text.starts_with(['.', '[']) {
        segments.push(Segment { selectors: vec![parser.dotted_selector()?], is_recursive: false });
    }
    let segments = parser.segments(segments)?;
    if parser.at < text.len() {
        parser.fail("unexpected character")
    } else {
        Ok((segments, parser.refers_to_root))
    }
}

pub(super) struct Parser<'a> {
    text: &'a str,
    /// Always at a character boundary.
    pub at: usize,
    /// The number of open filters, parentheses and negations.
    pub nesting: usize,
    pub regex_count: usize,
    pub refers_to_root: bool,
}

impl<'a> Parser<'a> {
    /// Appends segments to `segments` up to the first character that cannot start one.
    pub(super) fn segments(&mut self, mut segments: Vec<Segment>) -> Parsed<Vec<Segment>> {
        while self.rest().starts_with(['.', '[']) {
            let is_recursive = self.accept(".") && self.accept(".");
            let selectors = if self.accept("[") { self.bracketed()? } else { vec![self.dotted_selector()?] };
            segments.push(Segment { selectors, is_recursive });
        }
        Ok(segments)
    }

    fn dotted_selector(&mut self) -> Parsed<Selector> {
        if self.accept("*") {
            return Ok(Selector::Wildcard);
        }
        let is_delimiter = |byte: u8| {
            !byte.is_ascii_alphanumeric()
                && (byte <= b' '
                    || NAME_DELIMITERS.contains(&byte)
                    || self.nesting > 0 && OPERATOR_CHARACTERS.contains(&byte))
        };
        let rest = self.rest();
        let name = &rest[..rest.bytes().position(is_delimiter).unwrap_or(rest.len())];
        self.at += name.len();
        if name.is_empty() { self.fail("expected a member name") } else { Ok(Selector::Name(quoted(name))) }
    }

    fn bracketed(&mut self) -> Parsed<Vec<Selector>> {
        let mut selectors = vec![self.selector()?];
        while self.accept_token(",") {
            selectors.push(self.selector()?);
        }
        if self.accept_token("]") { Ok(selectors) } else { self.fail("expected `,` or `]`") }
    }

    fn selector(&mut self) -> Parsed<Selector> {
        if self.accept_token("*") {
            return Ok(Selector::Wildcard);
        } else if self.accept("?") {
            return self.filter().map(Selector::Filter);
        } else if let Some(name) = self.string()? {
            return Ok(Selector::Name(quoted(&name)));
        }
        let start = self.integer()?;
        if !self.accept_token(":") {
            return start.map_or_else(
                || self.fail("expected a name, index, slice or filter"),
                |index| Ok(Selector::Index(index)),
            );
        }
        let end = self.integer()?;
        let step = if self.accept_token(":") { self.integer()? } else { None };
        match usize::try_from(step.unwrap_or(1)) {
            Ok(step @ 1..) => Ok(Selector::Slice { start, end, step }),
            _ => self.fail("the step of a slice must be positive"),
        }
    }

    fn integer(&mut self) -> Parsed<Option<i64>> {
        self.skip_whitespace();
        let rest = self.rest();
        let length = rest.bytes().take_while(|byte| matches!(byte, b'-' | b'0'..=b'9')).count();
        if length == 0 {
            return Ok(None);
        }
        let Ok(value) = rest[..length].parse() else { return self.fail("invalid index") };
        self.at += length;
        Ok(Some(value))
    }

    /// Parses a string in single or double quotes, if one follows. A backslash that does not start a JSON
    /// escape is kept, so that a regular expression can contain `\d`.
    pub(super) fn string(&mut self) -> Parsed<Option<String>> {
        let Some(quote) = self.rest().chars().next().filter(|first| matches!(first, '"' | '\'')) else {
            return Ok(None);
        };
        self.at += 1;
        let mut content = String::new();
        loop {
            let rest = self.rest();
            let (character, length) = match rest.chars().next() {
                None => return self.fail("unterminated string"),
                Some('\\') if rest.starts_with("\\'") => ('\'', 2),
                Some('\\') => decode_escape(rest.as_bytes()).unwrap_or(('\\', 1)),
                Some(character) if character == quote => break,
                Some(character) => (character, character.len_utf8()),
            };
            content.push(character);
            self.at += length;
        }
        self.at += 1;
        Ok(Some(content))
    }

    pub(super) fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    pub(super) fn skip_whitespace(&mut self) {
        self.at = self.text.len() - self.rest().trim_ascii_start().len();
    }

    /// Skips whitespace, and then consumes `token` if it follows.
    pub(super) fn accept_token(&mut self, token: &str) -> bool {
        self.skip_whitespace();
        self.accept(token)
    }

    fn accept(&mut self, token: &str) -> bool {
        let is_found = self.rest().starts_with(token);
        self.at += if is_found { token.len() } else { 0 };
        is_found
    }

    pub(super) fn fail<T>(&self, reason: &'static str) -> Parsed<T> {
        Err(PathError::Syntax { reason, offset: self.at })
    }
}

/// Returns `content` as a normalised JSON string.
pub(super) fn quoted(content: &str) -> Vec<u8> {
    let mut text = Vec::with_capacity(content.len() + 2);
    write_quoted(&mut text, content);
    text
}
