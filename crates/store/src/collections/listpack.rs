//! Redis's listpack format: a sequence of short elements in one contiguous buffer.
//!
//! A listpack consists of its total size (4 bytes, little-endian), its element count (2 bytes; `0xffff` if
//! the count does not fit), the elements, and the terminator `0xff`. An element is an encoding header and the
//! data, followed by their combined length (`backlen`, 1 to 5 bytes, read backwards), so a listpack can be
//! traversed from either end. A string that is a canonical integer is stored as an integer.
//!
//! RDB files use this format. Stream blocks also use it in memory, so that they fill up at the same entries
//! as Redis's stream nodes. Those boundaries determine the result of approximate trimming.

use pycluster_resp::parse_i64;

const HEADER_BYTES: usize = 6;
const TERMINATOR: u8 = 0xff;
const EMPTY_LISTPACK: [u8; HEADER_BYTES + 1] = [HEADER_BYTES as u8 + 1, 0, 0, 0, 0, 0, TERMINATOR];

/// The element count in the header when the real count does not fit.
const COUNT_UNKNOWN: u16 = u16::MAX;

/// Maximum length of a 64-bit integer in decimal, including the sign.
const INTEGER_BYTES_MAX: usize = 20;

/// Maximum encoded size of an element, excluding string data.
const OVERHEAD_BYTES_MAX: usize = 10;

/// A decoded listpack element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Element<'a> {
    Int(i64),
    Bytes(&'a [u8]),
}

impl Element<'_> {
    /// Calls `read` with the element as a string.
    pub fn with_bytes<T>(self, read: impl FnOnce(&[u8]) -> T) -> T {
        match self {
            Self::Int(value) => read(itoa::Buffer::new().format(value).as_bytes()),
            Self::Bytes(bytes) => read(bytes),
        }
    }

    /// Returns true if the element equals the string `bytes`.
    #[inline]
    pub fn matches(&self, bytes: &[u8]) -> bool {
        match self {
            Self::Bytes(own) => *own == bytes,
            Self::Int(value) => parse_i64(bytes) == Some(*value),
        }
    }

    /// Returns the element as an owned byte string.
    pub fn to_vec(&self) -> Vec<u8> {
        match self {
            Self::Bytes(bytes) => bytes.to_vec(),
            Self::Int(value) => itoa::Buffer::new().format(*value).as_bytes().to_vec(),
        }
    }
}

/// An owned listpack that supports appending.
#[derive(Clone, Debug)]
pub(crate) struct Listpack(Vec<u8>);

impl Listpack {
    /// Creates an empty listpack with capacity for `bytes` bytes of elements.
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        Self::reusing_buffer(Vec::with_capacity(EMPTY_LISTPACK.len() + bytes))
    }

    /// Creates an empty listpack that reuses `buffer`, discarding its contents.
    pub(crate) fn reusing_buffer(mut buffer: Vec<u8>) -> Self {
        buffer.clear();
        buffer.extend_from_slice(&EMPTY_LISTPACK);
        Self(buffer)
    }

    /// Returns the underlying buffer.
    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    /// Creates a listpack from a copy of its encoded bytes.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        Self(bytes.to_vec())
    }

    /// Returns the complete encoding, including the header and the terminator.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the capacity of the buffer in bytes.
    pub(crate) fn allocated_bytes(&self) -> usize {
        self.0.capacity()
    }

    /// Moves the buffer if that reduces fragmentation.
    pub(crate) fn relocate(&mut self) {
        pycluster_memory::relocate_vec(&mut self.0);
    }

    /// Appends the elements that `write` emits, then updates the header.
    #[inline]
    pub(crate) fn append(&mut self, write: impl FnOnce(&mut Appender<'_>)) {
        self.0.pop();
        let mut appender = Appender { pack: &mut self.0, count: 0 };
        write(&mut appender);
        let count = appender.count;
        self.0.push(TERMINATOR);
        let header_count = u16::from_le_bytes([self.0[4], self.0[5]]);
        if header_count != COUNT_UNKNOWN {
            let total = u16::try_from(usize::from(header_count) + count).unwrap_or(COUNT_UNKNOWN);
            self.0[4..6].copy_from_slice(&total.to_le_bytes());
        }
        self.update_total_bytes();
    }

    /// Replaces the integer at offset `at`.
    pub(crate) fn set_int(&mut self, at: usize, value: i64) {
        if !overwrite_int(&mut self.0, at, value) {
            let end = next_offset(&self.0, at);
            self.0.splice(at..end, encoded_int(value));
            self.update_total_bytes();
        }
    }

    fn update_total_bytes(&mut self) {
        let length =
            u32::try_from(self.0.len()).expect("a stream block is at most slightly larger than 1 GiB");
        self.0[..4].copy_from_slice(&length.to_le_bytes());
    }
}

/// Appends elements to a listpack.
pub(crate) struct Appender<'a> {
    pack: &'a mut Vec<u8>,
    count: usize,
}

impl Appender<'_> {
    /// Appends an integer.
    #[inline]
    pub(crate) fn push_int(&mut self, value: i64) {
        self.count += 1;
        push_int(self.pack, value);
    }

    /// Appends a string, encoded as an integer if it is a canonical integer.
    #[inline]
    pub(crate) fn push_string(&mut self, bytes: &[u8]) {
        if bytes.len() <= INTEGER_BYTES_MAX
            && let Some(value) = parse_i64(bytes)
        {
            return self.push_int(value);
        }
        self.count += 1;
        self.pack.reserve(bytes.len() + OVERHEAD_BYTES_MAX);
        let head = match bytes.len() {
            length @ 0..64 => {
                self.pack.push(0x80 | length as u8);
                1
            }
            length @ 64..4_096 => {
                self.pack.extend_from_slice(&[0xe0 | (length >> 8) as u8, length as u8]);
                2
            }
            length => {
                self.pack.push(0xf0);
                self.pack.extend_from_slice(&(length as u32).to_le_bytes());
                5
            }
        };
        self.pack.extend_from_slice(bytes);
        push_backlen(self.pack, head + bytes.len());
    }
}

/// Overwrites the integer at offset `at` in place if the new encoding has the same size. Otherwise returns
/// false and changes nothing.
pub(crate) fn overwrite_int(pack: &mut [u8], at: usize, value: i64) -> bool {
    let end = next_offset(pack, at);
    let encoded = encoded_int(value);
    let fits = encoded.len() == end - at;
    if fits {
        pack[at..end].copy_from_slice(&encoded);
    }
    fits
}

fn encoded_int(value: i64) -> Vec<u8> {
    let mut encoded = Vec::with_capacity(OVERHEAD_BYTES_MAX);
    push_int(&mut encoded, value);
    encoded
}

/// Appends an integer in its shortest encoding.
#[inline]
fn push_int(pack: &mut Vec<u8>, value: i64) {
    let wide = value.to_le_bytes();
    let mut signed = |head: u8, bytes: usize| {
        pack.push(head);
        pack.extend_from_slice(&wide[..bytes]);
        pack.push(1 + bytes as u8);
    };
    match value {
        0..=127 => pack.extend_from_slice(&[value as u8, 1]),
        -4_096..=4_095 => {
            pack.extend_from_slice(&[0xc0 | (value >> 8 & 0x1f) as u8, value as u8, 2]);
        }
        -0x8000..=0x7fff => signed(0xf1, 2),
        -0x80_0000..=0x7f_ffff => signed(0xf2, 3),
        -0x8000_0000..=0x7fff_ffff => signed(0xf3, 4),
        _ => signed(0xf4, 8),
    }
}

/// Appends the `backlen` of the element just written. `length` excludes the `backlen` itself.
#[inline]
fn push_backlen(pack: &mut Vec<u8>, length: usize) {
    let bytes = backlen_bytes(length);
    for step in (0..bytes).rev() {
        let more = if step + 1 == bytes { 0 } else { 0x80 };
        pack.push((length >> (7 * step) & 0x7f) as u8 | more);
    }
}

/// Returns the size of the `backlen` for an element of `length` bytes.
#[inline]
fn backlen_bytes(length: usize) -> usize {
    match length {
        0..=0x7f => 1,
        // Redis switches to three bytes at 0x3fff, one value earlier than necessary.
        0x80..0x3fff => 2,
        0x3fff..0x1f_ffff => 3,
        0x1f_ffff..0xfff_ffff => 4,
        _ => 5,
    }
}

/// Offset of the first element.
pub(crate) const FIRST_ELEMENT_OFFSET: usize = HEADER_BYTES;

/// Returns true if `at` is the offset of the terminator.
#[inline]
pub(crate) fn is_end(pack: &[u8], at: usize) -> bool {
    pack[at] == TERMINATOR
}

/// Returns the offset just past the last element.
pub(crate) fn end_offset(pack: &[u8]) -> usize {
    pack.len() - 1
}

/// Returns the element at offset `at` and the offset of the next element.
#[inline]
pub(crate) fn read(pack: &[u8], at: usize) -> (Element<'_>, usize) {
    let head = pack[at];
    let string = |from: usize, length: usize| {
        let end = from + length;
        (Element::Bytes(&pack[from..end]), end + backlen_bytes(end - at))
    };
    let signed = |bytes: usize| {
        let mut wide = [0; 8];
        wide[8 - bytes..].copy_from_slice(&pack[at + 1..at + 1 + bytes]);
        (Element::Int(i64::from_le_bytes(wide) >> (64 - 8 * bytes)), at + 2 + bytes)
    };
    match head {
        0..0x80 => (Element::Int(i64::from(head)), at + 2),
        0x80..0xc0 => string(at + 1, usize::from(head & 0x3f)),
        0xc0..0xe0 => {
            let value = (i64::from(head & 0x1f) << 8 | i64::from(pack[at + 1])) << (64 - 13) >> (64 - 13);
            (Element::Int(value), at + 3)
        }
        0xe0..0xf0 => string(at + 2, usize::from(head & 0x0f) << 8 | usize::from(pack[at + 1])),
        0xf0 => {
            let length = pack[at + 1..at + 5].try_into().expect("the range has four bytes");
            string(at + 5, u32::from_le_bytes(length) as usize)
        }
        0xf1 => signed(2),
        0xf2 => signed(3),
        0xf3 => signed(4),
        _ => signed(8),
    }
}

/// Returns the integer at offset `at` and the offset of the next element.
#[inline]
pub(crate) fn read_int(pack: &[u8], at: usize) -> (i64, usize) {
    let (element, next) = read(pack, at);
    match element {
        Element::Int(value) => (value, next),
        Element::Bytes(_) => unreachable!("expected an integer element in the stream block"),
    }
}

/// Returns the offset of the element that follows the one at `at`.
#[inline]
pub(crate) fn next_offset(pack: &[u8], at: usize) -> usize {
    read(pack, at).1
}

/// Returns the offset of the element that ends at `end`.
#[inline]
pub(crate) fn previous_offset(pack: &[u8], end: usize) -> usize {
    let mut length = 0;
    let mut bytes = 0;
    loop {
        let byte = pack[end - 1 - bytes];
        length |= usize::from(byte & 0x7f) << (7 * bytes);
        bytes += 1;
        if byte & 0x80 == 0 {
            return end - bytes - length;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pack(values: &[&[u8]]) -> Listpack {
        let mut pack = Listpack::with_capacity(0);
        pack.append(|out| values.iter().for_each(|value| out.push_string(value)));
        pack
    }

    #[test]
    fn elements_round_trip_from_both_ends_at_every_encoding_boundary() {
        let mut texts: Vec<Vec<u8>> = Vec::new();
        for edge in [0i64, 127, 4_095, 0x7fff, 0x7f_ffff, 0x7fff_ffff, i64::MAX - 1] {
            for value in [edge, edge + 1, -edge - 1, -edge - 2] {
                texts.push(value.to_string().into_bytes());
            }
        }
        for length in [0, 1, 63, 64, 125, 126, 127, 4_095, 4_096, 16_377, 16_378, 16_379, 70_000, 2_100_000] {
            texts.push(vec![b'x'; length]);
        }
        texts.extend([b"007".to_vec(), b"-0".to_vec(), b"9223372036854775808".to_vec()]);
        let texts: Vec<&[u8]> = texts.iter().map(Vec::as_slice).collect();
        let pack = pack(&texts);
        let bytes = pack.bytes();
        let mut starts = Vec::new();
        let mut at = FIRST_ELEMENT_OFFSET;
        for text in &texts {
            starts.push(at);
            let (element, next) = read(bytes, at);
            assert!(element.matches(text) && element.to_vec() == *text);
            at = next;
        }
        assert!(is_end(bytes, at) && at == end_offset(bytes));
        for start in starts.into_iter().rev() {
            at = previous_offset(bytes, at);
            assert_eq!(at, start);
        }
        assert_eq!(bytes[..4], (bytes.len() as u32).to_le_bytes());
        assert_eq!(usize::from(u16::from_le_bytes([bytes[4], bytes[5]])), texts.len());
    }

    #[test]
    fn byte_layout_matches_redis() {
        let pack = pack(&[b"5", b"-1", b"a", b"300"]);
        let elements = [5, 1, 0xdf, 0xff, 2, 0x81, b'a', 2, 0xc1, 0x2c, 2];
        assert_eq!(pack.bytes(), [&[18, 0, 0, 0, 4, 0], &elements[..], &[0xff]].concat());
    }

    #[test]
    fn overwriting_with_a_wider_integer_grows_the_listpack() {
        let mut pack = pack(&[b"127", b"tail"]);
        pack.set_int(FIRST_ELEMENT_OFFSET, 128);
        assert_eq!(read(pack.bytes(), FIRST_ELEMENT_OFFSET), (Element::Int(128), FIRST_ELEMENT_OFFSET + 3));
        assert_eq!(read(pack.bytes(), FIRST_ELEMENT_OFFSET + 3).0, Element::Bytes(b"tail"));
        assert_eq!(pack.bytes()[0] as usize, pack.bytes().len());
    }

    #[test]
    fn header_count_becomes_unknown_on_overflow() {
        let mut pack = Listpack::with_capacity(0);
        pack.append(|out| (0..70_000).for_each(|_| out.push_int(1)));
        pack.append(|out| out.push_int(1));
        assert_eq!(pack.bytes()[4..6], [0xff, 0xff]);
    }
}
