//! A validating parser for untrusted listpacks.
//!
//! Layout: the total size (4 bytes, little-endian), the element count (2 bytes, `0xffff` if unknown), the
//! elements, and `0xff`. An element consists of its encoding, its data, and a back-length: the size of the
//! encoding and data, in one to five 7-bit groups, most significant first.

use super::error::RdbErrorKind;
use super::string::RdbString;

const HEADER_BYTES: usize = 6;
const END_MARKER: u8 = 0xff;
const COUNT_UNKNOWN: u16 = u16::MAX;

const TRUNCATED_ERROR: RdbErrorKind =
    RdbErrorKind::Malformed("listpack element extends past the end of the listpack");

/// An iterator over a listpack's elements. It yields an error where the listpack is malformed.
#[derive(Clone, Debug)]
pub(crate) struct Listpack<'a> {
    pack: &'a [u8],
    at: usize,
    /// The number of remaining elements, if the header has a count.
    remaining: Option<u16>,
}

impl<'a> Listpack<'a> {
    /// Parses the header of the listpack that occupies all of `pack`.
    ///
    /// # Errors
    /// Fails if the header or the terminator is invalid.
    pub(crate) fn new(pack: &'a [u8]) -> Result<Self, RdbErrorKind> {
        let [a, b, c, d, low, high, ..] = *pack else {
            return Err(RdbErrorKind::Malformed("listpack is shorter than its header"));
        };
        if u32::from_le_bytes([a, b, c, d]) as usize != pack.len() {
            return Err(RdbErrorKind::Malformed("listpack size does not match its header"));
        }
        if pack.len() <= HEADER_BYTES || pack[pack.len() - 1] != END_MARKER {
            return Err(RdbErrorKind::Malformed("listpack has no terminator"));
        }
        let count = u16::from_le_bytes([low, high]);
        Ok(Self { pack, at: HEADER_BYTES, remaining: (count != COUNT_UNKNOWN).then_some(count) })
    }

    /// Returns the offset of the next element.
    pub(crate) fn position(&self) -> usize {
        self.at
    }

    #[inline]
    fn read_element(&mut self) -> Result<RdbString<'a>, RdbErrorKind> {
        let start = self.at;
        // Exclude the terminator byte.
        let body = &self.pack[start..self.pack.len() - 1];
        let (text, size) = element(body).ok_or(TRUNCATED_ERROR)?;
        let (back, back_bytes) = back_length(size);
        if body.get(size..size + back_bytes) != Some(&back[..back_bytes]) {
            return Err(RdbErrorKind::Malformed("listpack element has an invalid back-length"));
        }
        self.at = start + size + back_bytes;
        Ok(text)
    }
}

impl<'a> Iterator for Listpack<'a> {
    type Item = Result<RdbString<'a>, RdbErrorKind>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.at == self.pack.len() - 1 {
            return match self.remaining.take() {
                None | Some(0) => None,
                Some(_) => {
                    Some(Err(RdbErrorKind::Malformed("listpack has fewer elements than its header declares")))
                }
            };
        }
        if let Some(remaining) = &mut self.remaining {
            match remaining.checked_sub(1) {
                Some(decremented) => *remaining = decremented,
                None => {
                    return Some(Err(RdbErrorKind::Malformed(
                        "listpack has more elements than its header declares",
                    )));
                }
            }
        }
        Some(self.read_element())
    }
}

/// Decodes the element at the start of `body`. Returns it with the size of its encoding and data.
#[inline]
fn element(body: &[u8]) -> Option<(RdbString<'_>, usize)> {
    let head = *body.first()?;
    let string = |head_bytes, length| RdbString::decode_string(body, head_bytes, length);
    let signed = |bytes| RdbString::decode_integer(body, bytes);
    match head {
        0..0x80 => Some((RdbString::Int(i64::from(head)), 1)),
        0x80..0xc0 => string(1, usize::from(head & 0x3f)),
        0xc0..0xe0 => {
            let wide = i64::from(head & 0x1f) << 8 | i64::from(*body.get(1)?);
            Some((RdbString::Int(wide << (64 - 13) >> (64 - 13)), 2))
        }
        0xe0..0xf0 => string(2, usize::from(head & 0x0f) << 8 | usize::from(*body.get(1)?)),
        0xf0 => {
            let length = body.get(1..5)?.try_into().ok()?;
            string(5, u32::from_le_bytes(length) as usize)
        }
        0xf1 => signed(2),
        0xf2 => signed(3),
        0xf3 => signed(4),
        0xf4 => signed(8),
        _ => None,
    }
}

/// Returns the expected back-length for an element of `size` bytes, and the number of bytes that it occupies.
#[inline]
fn back_length(size: usize) -> ([u8; 5], usize) {
    let bytes = match size {
        0..=0x7f => 1,
        // Redis switches to the next width one value earlier than necessary.
        0x80..0x3fff => 2,
        0x3fff..0x1f_ffff => 3,
        0x1f_ffff..0xfff_ffff => 4,
        _ => 5,
    };
    let mut back = [0; 5];
    for (index, byte) in back[..bytes].iter_mut().enumerate() {
        let continuation_bit = if index == 0 { 0 } else { 0x80 };
        *byte = (size >> (7 * (bytes - 1 - index)) & 0x7f) as u8 | continuation_bit;
    }
    (back, bytes)
}
