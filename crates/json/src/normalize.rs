//! Validates JSON text and converts it to normalised text, in one pass and without building a tree.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use crate::scan::find_special;
use crate::string::{decode_escape, write_char};
use crate::{DEPTH_MAX, DOCUMENT_BYTES_MAX, Number, ParseError, ValueRef};

/// Up to this many names of an object are checked for duplicates pairwise. More are sorted.
const PAIRWISE_NAMES_MAX: usize = 24;
/// Maximum capacity of `name_hashes` that is retained between calls.
const RETAINED_HASHES_MAX: usize = 1 << 10;

/// A JSON parser. Reusing it avoids allocations.
#[derive(Debug, Default)]
pub struct Normalizer {
    /// The hashes of the member names of all open objects.
    name_hashes: Vec<u64>,
}

impl Normalizer {
    pub const fn new() -> Self {
        Self { name_hashes: Vec::new() }
    }

    /// Appends the normalised form of `input` to `out`. Of members with the same name, the last value is kept
    /// at the position of the first.
    ///
    /// # Errors
    /// Fails if `input` is not one JSON value within the limits. `out` then has partial output.
    pub fn normalize(&mut self, input: &[u8], out: &mut Vec<u8>) -> Result<(), ParseError> {
        if let Err(error) = str::from_utf8(input) {
            return Err(ParseError { reason: "invalid UTF-8", offset: error.valid_up_to() });
        }
        let start = out.len();
        let length = self.normalize_prefix(input, out)?;
        let reason = match input[length..].iter().position(|byte| !is_whitespace(*byte)) {
            Some(_) => "trailing characters",
            None if out.len() - start > DOCUMENT_BYTES_MAX => "the JSON document would exceed 500 MiB",
            None => return Ok(()),
        };
        Err(ParseError { reason, offset: length })
    }

    /// Normalises the value at the start of `input`, which must be UTF-8. Returns the bytes consumed.
    pub(crate) fn normalize_prefix(&mut self, input: &[u8], out: &mut Vec<u8>) -> Result<usize, ParseError> {
        let mut pass = Pass { input, copied: 0, out, name_hashes: &mut self.name_hashes };
        let result = pass.value(0, 0).inspect(|end| pass.replace(*end, *end));
        self.name_hashes.clear();
        self.name_hashes.shrink_to(RETAINED_HASHES_MAX);
        result
    }
}

/// The state of one call. Input that is already normalised is copied in runs that are as long as possible.
/// The methods take the position of a token and return the position after it.
struct Pass<'a> {
    input: &'a [u8],
    /// The input before this position has been written to `out`.
    copied: usize,
    out: &'a mut Vec<u8>,
    name_hashes: &'a mut Vec<u64>,
}

type Position = Result<usize, ParseError>;

impl Pass<'_> {
    #[inline(always)]
    fn value(&mut self, at: usize, depth: usize) -> Position {
        let (at, byte) = self.next_token(at);
        match byte {
            b'"' => self.string(at),
            b'-' | b'0'..=b'9' => self.number(at),
            b'[' | b'{' if depth == DEPTH_MAX => fail("nesting exceeds the limit of 128 levels", at),
            b'[' => self.array(at, depth + 1),
            b'{' => self.object(at, depth + 1),
            b't' if self.input[at..].starts_with(b"true") => Ok(at + 4),
            b'f' if self.input[at..].starts_with(b"false") => Ok(at + 5),
            b'n' if self.input[at..].starts_with(b"null") => Ok(at + 4),
            _ => fail("expected value", at),
        }
    }

    fn array(&mut self, start: usize, depth: usize) -> Position {
        let (mut at, byte) = self.next_token(start + 1);
        if byte == b']' {
            return Ok(at + 1);
        }
        loop {
            let end = self.value(at, depth)?;
            match self.next_token(end) {
                (comma, b',') => at = comma + 1,
                (last, b']') => return Ok(last + 1),
                (other, _) => return fail("expected `,` or `]`", other),
            }
        }
    }

    fn object(&mut self, start: usize, depth: usize) -> Position {
        let (out_start, first_hash) = (self.out_position(start), self.name_hashes.len());
        let (mut at, byte) = self.next_token(start + 1);
        if byte == b'}' {
            return Ok(at + 1);
        }
        let end = loop {
            let name_end = self.name(at)?;
            let (colon, b':') = self.next_token(name_end) else { return fail("expected `:`", name_end) };
            let end = self.value(colon + 1, depth)?;
            match self.next_token(end) {
                (comma, b',') => at = comma + 1,
                (last, b'}') => break last + 1,
                (other, _) => return fail("expected `,` or `}`", other),
            }
        };
        if has_duplicates(&mut self.name_hashes[first_hash..]) {
            self.replace(end, end);
            remove_duplicate_members(self.out, out_start);
        }
        self.name_hashes.truncate(first_hash);
        Ok(end)
    }

    #[inline(always)]
    fn name(&mut self, at: usize) -> Position {
        let (start, b'"') = self.next_token(at) else { return fail("expected a member name in quotes", at) };
        let out_start = self.out_position(start);
        let end = self.string(start)?;
        let name = if self.copied <= start {
            &self.input[start..end]
        } else {
            self.replace(end, end);
            &self.out[out_start..]
        };
        self.name_hashes.push(hash_name(name));
        Ok(end)
    }

    #[inline(always)]
    fn string(&mut self, start: usize) -> Position {
        let mut at = start + 1;
        loop {
            at = find_special(self.input, at);
            match self.input.get(at) {
                Some(b'"') => return Ok(at + 1),
                Some(b'\\') => at = self.escape(at)?,
                Some(_) => return fail("control character in a string", at),
                None => return fail("unterminated string", start),
            }
        }
    }

    fn escape(&mut self, at: usize) -> Position {
        let Some((character, length)) = decode_escape(&self.input[at..]) else {
            return fail("invalid escape sequence", at);
        };
        if length > 2 || character == '/' {
            self.replace(at, at + length);
            write_char(self.out, character);
        }
        Ok(at + length)
    }

    fn number(&mut self, start: usize) -> Position {
        let input = self.input;
        let first = start + usize::from(input[start] == b'-');
        let mut end = self.digits(first)?;
        let starts_with_zero = input[first] == b'0';
        if starts_with_zero && end > first + 1 {
            return fail("invalid number", start);
        }
        let mut is_normal = end - first <= 18 && !(starts_with_zero && first > start);
        if input.get(end) == Some(&b'.') {
            let fraction = end + 1;
            end = self.digits(fraction)?;
            // A decimal of up to 15 digits is the shortest spelling of its double, unless it has a trailing
            // zero or is small enough for an exponent.
            is_normal = end - first <= 16
                && (input[end - 1] != b'0' || end == fraction + 1)
                && !(starts_with_zero && input[fraction..].starts_with(b"00000"));
        }
        if matches!(input.get(end), Some(b'e' | b'E')) {
            end = self.digits(end + 1 + usize::from(matches!(input.get(end + 1), Some(b'+' | b'-'))))?;
            is_normal = false;
        }
        if !is_normal {
            let Some(number) = Number::parse(&input[start..end]) else {
                return fail("number out of range", start);
            };
            self.replace(start, end);
            number.write_json(self.out);
        }
        Ok(end)
    }

    #[inline(always)]
    fn digits(&self, start: usize) -> Position {
        let mut at = start;
        while self.input.get(at).is_some_and(u8::is_ascii_digit) {
            at += 1;
        }
        if at == start { fail("invalid number", at) } else { Ok(at) }
    }

    /// Drops whitespace. Returns the next position and its byte, which is 0 at the end of the input.
    #[inline(always)]
    fn next_token(&mut self, start: usize) -> (usize, u8) {
        let byte_at = |at: usize| self.input.get(at).copied().unwrap_or(0);
        let (mut at, mut byte) = (start, byte_at(start));
        if byte <= b' ' {
            while is_whitespace(byte) {
                at += 1;
                byte = byte_at(at);
            }
            self.replace(start, at);
        }
        (at, byte)
    }

    /// Writes the input before `start` and skips the input up to `end`. The caller writes any replacement.
    #[inline]
    fn replace(&mut self, start: usize, end: usize) {
        self.out.extend_from_slice(&self.input[self.copied..start]);
        self.copied = end;
    }

    fn out_position(&self, at: usize) -> usize {
        self.out.len() + at - self.copied
    }
}

#[cold]
fn fail(reason: &'static str, offset: usize) -> Position {
    Err(ParseError { reason, offset })
}

fn is_whitespace(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\n' | b'\r')
}

/// A weak hash is sufficient: a collision only causes an exact check of the object.
#[inline(always)]
fn hash_name(name: &[u8]) -> u64 {
    let Some(last) = name.last_chunk::<8>() else {
        // The two halves overlap. A shorter name has at most one byte between its quotes.
        return match (name.first_chunk::<4>(), name.last_chunk::<4>()) {
            (Some(low), Some(high)) => {
                u64::from(u32::from_le_bytes(*low)) << 32 | u64::from(u32::from_le_bytes(*high))
            }
            _ => name[1].into(),
        };
    };
    name.as_chunks::<8>().0.iter().fold(u64::from_le_bytes(*last), |hash, chunk| {
        hash.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29) ^ u64::from_le_bytes(*chunk)
    })
}

#[inline]
fn has_duplicates(hashes: &mut [u64]) -> bool {
    if hashes.len() <= PAIRWISE_NAMES_MAX {
        return (1..hashes.len()).any(|index| hashes[..index].iter().any(|hash| *hash == hashes[index]));
    }
    hashes.sort_unstable();
    hashes.windows(2).any(|pair| pair[0] == pair[1])
}

/// Rewrites the object that extends from `start` to the end of `out`.
#[cold]
fn remove_duplicate_members(out: &mut Vec<u8>, start: usize) {
    let object = out.split_off(start);
    let (mut members, mut positions) = (Vec::new(), HashMap::new());
    for member in ValueRef::from_normalized(&object).children() {
        match positions.entry(member.name) {
            Entry::Occupied(position) => members[*position.get()] = member,
            Entry::Vacant(position) => {
                position.insert(members.len());
                members.push(member);
            }
        }
    }
    for (index, member) in members.iter().enumerate() {
        out.push(if index == 0 { b'{' } else { b',' });
        out.extend_from_slice(member.name);
        out.push(b':');
        member.value.write_json(out);
    }
    out.push(b'}');
}
