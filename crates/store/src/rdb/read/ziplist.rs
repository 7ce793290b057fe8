//! Validating parsers for ziplists and zipmaps, the encodings of small collections before listpacks (Redis 6
//! and older).
//!
//! A ziplist consists of its total size and the offset of its last entry (4 bytes each, little-endian), the
//! entry count (2 bytes, `0xffff` if unknown), the entries, and `0xff`. An entry consists of the previous
//! entry's length (1 byte, or `0xfe` and 4 bytes), its encoding and its data.
//!
//! A zipmap consists of the pair count (1 byte, 254 or more if unknown), the pairs, and `0xff`. A pair
//! consists of the name's length (1 byte, or `0xfe` and 4 bytes), the name, the value's length, the number of
//! padding bytes, the value, and the padding.

use super::error::RdbErrorKind;
use super::string::RdbString;

const HEADER_BYTES: usize = 10;
const END_MARKER: u8 = 0xff;
const LONG_LENGTH_MARKER: u8 = 0xfe;
const COUNT_UNKNOWN: u16 = u16::MAX;

const ZIPLIST_TRUNCATED_ERROR: RdbErrorKind =
    RdbErrorKind::Malformed("ziplist entry extends past the end of the ziplist");
const ZIPMAP_TRUNCATED_ERROR: RdbErrorKind =
    RdbErrorKind::Malformed("zipmap entry extends past the end of the zipmap");

/// An iterator over a ziplist's entries. It yields an error where the ziplist is malformed.
#[derive(Clone, Debug)]
pub(super) struct Ziplist<'a> {
    list: &'a [u8],
    at: usize,
    /// The size of the previous entry.
    previous_bytes: usize,
    previous_at: usize,
    /// The number of remaining entries, if the header has a count.
    remaining: Option<u16>,
}

impl<'a> Ziplist<'a> {
    /// Parses the header of the ziplist that occupies all of `list`.
    ///
    /// # Errors
    /// Fails if the header or the terminator is invalid.
    pub(super) fn new(list: &'a [u8]) -> Result<Self, RdbErrorKind> {
        let [a, b, c, d, _, _, _, _, low, high, ..] = *list else {
            return Err(RdbErrorKind::Malformed("ziplist is shorter than its header"));
        };
        if u32::from_le_bytes([a, b, c, d]) as usize != list.len() {
            return Err(RdbErrorKind::Malformed("ziplist size does not match its header"));
        }
        if list.len() <= HEADER_BYTES || list[list.len() - 1] != END_MARKER {
            return Err(RdbErrorKind::Malformed("ziplist has no terminator"));
        }
        let count = u16::from_le_bytes([low, high]);
        let remaining = (count != COUNT_UNKNOWN).then_some(count);
        Ok(Self { list, at: HEADER_BYTES, previous_bytes: 0, previous_at: HEADER_BYTES, remaining })
    }

    fn read_entry(&mut self) -> Result<RdbString<'a>, RdbErrorKind> {
        let body = &self.list[self.at..self.list.len() - 1];
        let (previous_bytes, prefix) = read_length(body).ok_or(ZIPLIST_TRUNCATED_ERROR)?;
        if previous_bytes != self.previous_bytes {
            return Err(RdbErrorKind::Malformed("ziplist entry has an invalid previous-entry length"));
        }
        let (text, size) = decode_entry(&body[prefix..]).ok_or(ZIPLIST_TRUNCATED_ERROR)?;
        self.previous_at = self.at;
        self.previous_bytes = prefix + size;
        self.at += prefix + size;
        Ok(text)
    }

    fn check_tail(&self) -> Result<(), RdbErrorKind> {
        let tail = u32::from_le_bytes([self.list[4], self.list[5], self.list[6], self.list[7]]);
        if tail as usize != self.previous_at {
            return Err(RdbErrorKind::Malformed("ziplist tail offset does not point to its last entry"));
        }
        match self.remaining {
            None | Some(0) => Ok(()),
            Some(_) => Err(RdbErrorKind::Malformed("ziplist has fewer entries than its header declares")),
        }
    }
}

impl<'a> Iterator for Ziplist<'a> {
    type Item = Result<RdbString<'a>, RdbErrorKind>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.at == self.list.len() - 1 {
            return self.check_tail().err().map(Err);
        }
        if let Some(remaining) = &mut self.remaining {
            match remaining.checked_sub(1) {
                Some(decremented) => *remaining = decremented,
                None => {
                    return Some(Err(RdbErrorKind::Malformed(
                        "ziplist has more entries than its header declares",
                    )));
                }
            }
        }
        Some(self.read_entry())
    }
}

/// Decodes a 1- or 5-byte length. Returns the length and its encoded size.
fn read_length(body: &[u8]) -> Option<(usize, usize)> {
    match *body.first()? {
        END_MARKER => None,
        LONG_LENGTH_MARKER => Some((u32::from_le_bytes(body.get(1..5)?.try_into().ok()?) as usize, 5)),
        length => Some((usize::from(length), 1)),
    }
}

/// Decodes the value at the start of `body`. Returns it with the size of its encoding and data.
fn decode_entry(body: &[u8]) -> Option<(RdbString<'_>, usize)> {
    let head = *body.first()?;
    let string = |head_bytes, length| RdbString::decode_string(body, head_bytes, length);
    let signed = |bytes| RdbString::decode_integer(body, bytes);
    match head {
        0..0x40 => string(1, usize::from(head)),
        0x40..0x80 => string(2, usize::from(head & 0x3f) << 8 | usize::from(*body.get(1)?)),
        0x80 => string(5, u32::from_be_bytes(body.get(1..5)?.try_into().ok()?) as usize),
        0xc0 => signed(2),
        0xd0 => signed(4),
        0xe0 => signed(8),
        0xf0 => signed(3),
        0xfe => signed(1),
        0xf1..=0xfd => Some((RdbString::Int(i64::from(head & 0x0f) - 1), 1)),
        _ => None,
    }
}

/// An iterator over a zipmap's alternating names and values. It yields an error where the zipmap is
/// malformed.
#[derive(Clone, Debug)]
pub(super) struct Zipmap<'a> {
    /// The unread bytes, without the terminator.
    rest: &'a [u8],
    is_value: bool,
}

impl<'a> Zipmap<'a> {
    /// Wraps the zipmap that occupies all of `map`.
    ///
    /// # Errors
    /// Fails if the terminator is missing.
    pub(super) fn new(map: &'a [u8]) -> Result<Self, RdbErrorKind> {
        match map {
            [_, rest @ .., END_MARKER] => Ok(Self { rest, is_value: false }),
            _ => Err(RdbErrorKind::Malformed("zipmap has no terminator")),
        }
    }

    fn read_element(&mut self) -> Option<&'a [u8]> {
        let (length, mut start) = read_length(self.rest)?;
        let mut unused = 0;
        if self.is_value {
            unused = usize::from(*self.rest.get(start)?);
            start += 1;
        }
        let end = start.checked_add(length)?;
        let element = self.rest.get(start..end)?;
        self.rest = self.rest.get(end + unused..)?;
        self.is_value = !self.is_value;
        Some(element)
    }
}

impl<'a> Iterator for Zipmap<'a> {
    type Item = Result<RdbString<'a>, RdbErrorKind>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() {
            return self.is_value.then_some(Err(ZIPMAP_TRUNCATED_ERROR));
        }
        Some(self.read_element().map(RdbString::Bytes).ok_or(ZIPMAP_TRUNCATED_ERROR))
    }
}
