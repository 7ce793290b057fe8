//! The encoding of list elements, in nodes and in packed lists.
//!
//! An element consists of a head that encodes its length, the value bytes, and a tail that encodes the length
//! again for backward traversal. A string of up to 127 bytes has two bytes of overhead. A canonical decimal
//! integer of two or more characters is stored in binary. Each value has exactly one encoding, so values can
//! be compared by their encoded bytes.

use pycluster_resp::parse_i64;

/// Maximum length of a 64-bit integer in decimal.
const INTEGER_TEXT_BYTES_MAX: usize = 20;

/// A head byte up to this value is itself the length of a string.
const SHORT_TEXT_BYTES_MAX: usize = 0x7f;
/// Tag of a string below 16 KiB. The low six bits and the next byte hold the length.
const MEDIUM_TEXT_TAG: u8 = 0x80;
const MEDIUM_TEXT_BYTES_MAX: usize = (1 << 14) - 1;
/// Tag of an integer. The head byte is this tag plus the number of little-endian bytes that follow (1 to 8).
const INTEGER_TAG: u8 = 0xc0;
/// Tag of a long string. A 4-byte length follows.
const LONG_TEXT_TAG: u8 = 0xf0;

/// The tail encodes the size of head and body, minus one. Its last byte selects the format: below 0x80 it is
/// the entire tail, 0xff marks a 5-byte tail, and any other value holds the high seven bits of a 2-byte tail.
const TWO_BYTE_TAIL_TAG: u8 = 0x80;
const FIVE_BYTE_TAIL_TAG: u8 = 0xff;
const ONE_BYTE_TAIL_VALUE_MAX: usize = 0x7f;
const TWO_BYTE_TAIL_VALUE_MAX: usize = 0x7eff;

/// The decoded value of an element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Element<'a> {
    Bytes(&'a [u8]),
    Int(i64),
}

impl Element<'_> {
    /// Calls `f` with the value as a byte string. An integer is formatted in decimal.
    #[inline]
    pub fn with_bytes<T>(self, f: impl FnOnce(&[u8]) -> T) -> T {
        match self {
            Self::Bytes(bytes) => f(bytes),
            Self::Int(value) => f(itoa::Buffer::new().format(value).as_bytes()),
        }
    }

    /// Returns the value as an owned byte string.
    pub fn to_vec(self) -> Vec<u8> {
        self.with_bytes(<[u8]>::to_vec)
    }

    /// Returns the length of the value in bytes.
    pub fn len(self) -> usize {
        self.with_bytes(<[u8]>::len)
    }

    /// Returns true if the value is the empty string.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }
}

/// An encoded value, as three pieces to be written consecutively: head, body and tail.
#[derive(Clone, Copy, Debug)]
pub struct EncodedElement<'a> {
    head: [u8; 9],
    head_bytes: u8,
    body: &'a [u8],
    tail: [u8; 5],
    tail_bytes: u8,
    listpack_bytes: u32,
}

impl<'a> EncodedElement<'a> {
    /// Encodes a value, which must be shorter than 4 GiB.
    #[inline]
    pub fn new(value: &'a [u8]) -> Self {
        let mut encoded =
            Self { head: [0; 9], head_bytes: 1, body: value, tail: [0; 5], tail_bytes: 0, listpack_bytes: 0 };
        let integer = if value.len() <= INTEGER_TEXT_BYTES_MAX { parse_i64(value) } else { None };
        match integer {
            Some(integer) if value.len() > 1 => encoded.set_integer(integer),
            _ => encoded.set_text_head(value.len()),
        }
        encoded.listpack_bytes = match integer {
            Some(integer) => size_with_backlen(listpack_integer_bytes(integer)),
            None => listpack_text_bytes(value.len()),
        };
        encoded.set_tail();
        encoded
    }

    /// Encodes an integer exactly as `new` would encode its canonical decimal string.
    #[inline]
    pub(crate) fn from_integer(integer: i64) -> EncodedElement<'static> {
        const DIGITS: &[u8; 10] = b"0123456789";
        let mut encoded = EncodedElement {
            head: [0; 9],
            head_bytes: 1,
            body: &[],
            tail: [0; 5],
            tail_bytes: 0,
            listpack_bytes: size_with_backlen(listpack_integer_bytes(integer)),
        };
        match usize::try_from(integer).ok().and_then(|digit| DIGITS.get(digit..=digit)) {
            Some(digit) => {
                encoded.body = digit;
                encoded.set_text_head(1);
            }
            None => encoded.set_integer(integer),
        }
        encoded.set_tail();
        encoded
    }

    fn set_integer(&mut self, integer: i64) {
        let bytes = significant_bytes(integer);
        self.head[0] = INTEGER_TAG + bytes as u8;
        self.head[1..=bytes].copy_from_slice(&integer.to_le_bytes()[..bytes]);
        self.head_bytes = 1 + bytes as u8;
        self.body = &[];
    }

    #[inline]
    fn set_text_head(&mut self, length: usize) {
        if length <= SHORT_TEXT_BYTES_MAX {
            self.head[0] = length as u8;
        } else if length <= MEDIUM_TEXT_BYTES_MAX {
            self.head[0] = MEDIUM_TEXT_TAG | (length >> 8) as u8;
            self.head[1] = length as u8;
            self.head_bytes = 2;
        } else {
            self.head[0] = LONG_TEXT_TAG;
            self.head[1..5].copy_from_slice(&(length as u32).to_le_bytes());
            self.head_bytes = 5;
        }
    }

    #[inline]
    fn set_tail(&mut self) {
        let before = usize::from(self.head_bytes) + self.body.len() - 1;
        if before <= ONE_BYTE_TAIL_VALUE_MAX {
            self.tail[0] = before as u8;
            self.tail_bytes = 1;
        } else if before <= TWO_BYTE_TAIL_VALUE_MAX {
            self.tail[0] = before as u8;
            self.tail[1] = TWO_BYTE_TAIL_TAG | (before >> 8) as u8;
            self.tail_bytes = 2;
        } else {
            self.tail[..4].copy_from_slice(&(before as u32).to_le_bytes());
            self.tail[4] = FIVE_BYTE_TAIL_TAG;
            self.tail_bytes = 5;
        }
    }

    /// Returns the total encoded size in bytes.
    #[inline]
    pub fn size(&self) -> usize {
        usize::from(self.head_bytes) + self.body.len() + usize::from(self.tail_bytes)
    }

    /// Returns the head, the body and the tail.
    #[inline]
    pub fn pieces(&self) -> [&[u8]; 3] {
        [&self.head[..usize::from(self.head_bytes)], self.body, &self.tail[..usize::from(self.tail_bytes)]]
    }

    /// Returns the size that the value would have in a Redis listpack. Redis's size limits are measured in
    /// this unit.
    #[inline]
    pub fn listpack_bytes(&self) -> usize {
        self.listpack_bytes as usize
    }

    /// Returns true if the encoded element `raw` (see `DecodedElement::raw`) has this value.
    #[inline]
    pub fn matches(&self, raw: &[u8]) -> bool {
        let [head, body, _] = self.pieces();
        raw.len() == self.size() && raw.starts_with(head) && &raw[head.len()..head.len() + body.len()] == body
    }
}

/// A decoded element together with its encoded bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DecodedElement<'a> {
    pub element: Element<'a>,
    pub raw: &'a [u8],
}

impl DecodedElement<'_> {
    /// See [`EncodedElement::listpack_bytes`].
    pub(super) fn listpack_bytes(&self) -> usize {
        match self.element {
            Element::Int(value) => size_with_backlen(listpack_integer_bytes(value)) as usize,
            Element::Bytes([b'0'..=b'9']) => size_with_backlen(1) as usize,
            Element::Bytes(bytes) => listpack_text_bytes(bytes.len()) as usize,
        }
    }
}

/// Returns the sizes of the first element's head and body in bytes.
#[inline]
fn head_and_body_sizes(bytes: &[u8]) -> (usize, usize) {
    match bytes[0] {
        short @ ..MEDIUM_TEXT_TAG => (1, usize::from(short)),
        medium @ MEDIUM_TEXT_TAG..INTEGER_TAG => (2, usize::from(medium & 0x3f) << 8 | usize::from(bytes[1])),
        integer @ INTEGER_TAG..LONG_TEXT_TAG => (1, usize::from(integer - INTEGER_TAG)),
        LONG_TEXT_TAG.. => (5, u32::from_le_bytes([bytes[1], bytes[2], bytes[3], bytes[4]]) as usize),
    }
}

#[inline]
fn tail_bytes(before: usize) -> usize {
    if before - 1 <= ONE_BYTE_TAIL_VALUE_MAX {
        1
    } else if before - 1 <= TWO_BYTE_TAIL_VALUE_MAX {
        2
    } else {
        5
    }
}

/// Returns the encoded size of the first element.
#[inline]
pub(crate) fn first_element_size(bytes: &[u8]) -> usize {
    let (head, body) = head_and_body_sizes(bytes);
    head + body + tail_bytes(head + body)
}

/// Returns the encoded size of the last element.
#[inline]
pub(crate) fn last_element_size(bytes: &[u8]) -> usize {
    let end = bytes.len();
    match bytes[end - 1] {
        short @ ..TWO_BYTE_TAIL_TAG => usize::from(short) + 2,
        FIVE_BYTE_TAIL_TAG => {
            let before = [bytes[end - 5], bytes[end - 4], bytes[end - 3], bytes[end - 2]];
            u32::from_le_bytes(before) as usize + 6
        }
        high => (usize::from(high & 0x7f) << 8 | usize::from(bytes[end - 2])) + 3,
    }
}

/// Decodes the first element of a non-empty sequence.
#[inline]
pub(super) fn decode_first(bytes: &[u8]) -> DecodedElement<'_> {
    let (head, body) = head_and_body_sizes(bytes);
    let raw = &bytes[..head + body + tail_bytes(head + body)];
    let value = &bytes[head..head + body];
    let is_integer = (INTEGER_TAG..LONG_TEXT_TAG).contains(&bytes[0]);
    let element = if is_integer { Element::Int(read_integer(value)) } else { Element::Bytes(value) };
    DecodedElement { element, raw }
}

/// Decodes the last element of a non-empty sequence.
#[inline]
pub(crate) fn decode_last(bytes: &[u8]) -> DecodedElement<'_> {
    decode_first(&bytes[bytes.len() - last_element_size(bytes)..])
}

/// Returns the byte offset of element `index` in a sequence of `count` elements, scanning from the nearer
/// end. For `index == count`, returns the end offset.
#[inline]
pub(super) fn offset_of_index(bytes: &[u8], count: usize, index: usize) -> usize {
    if index <= count / 2 {
        let mut at = 0;
        for _ in 0..index {
            at += first_element_size(&bytes[at..]);
        }
        at
    } else {
        let mut at = bytes.len();
        for _ in index..count {
            at -= last_element_size(&bytes[..at]);
        }
        at
    }
}

/// Returns the size that the elements would have in a Redis listpack.
pub(super) fn listpack_bytes(mut bytes: &[u8]) -> usize {
    let mut sum = 0;
    while !bytes.is_empty() {
        let decoded = decode_first(bytes);
        sum += decoded.listpack_bytes();
        bytes = &bytes[decoded.raw.len()..];
    }
    sum
}

#[inline]
fn read_integer(bytes: &[u8]) -> i64 {
    let mut value = [0; 8];
    value[..bytes.len()].copy_from_slice(bytes);
    let unused_bits = 64 - 8 * bytes.len() as u32;
    i64::from_le_bytes(value) << unused_bits >> unused_bits
}

/// Returns the minimum number of bytes that hold `value` in two's complement.
#[inline]
fn significant_bytes(value: i64) -> usize {
    let sign_bits = if value < 0 { value.leading_ones() } else { value.leading_zeros() };
    (64 - sign_bits as usize) / 8 + 1
}

fn listpack_integer_bytes(value: i64) -> usize {
    match value {
        0..=127 => 1,
        -4096..=4095 => 2,
        -32_768..=32_767 => 3,
        -8_388_608..=8_388_607 => 4,
        -2_147_483_648..=2_147_483_647 => 5,
        _ => 9,
    }
}

#[inline]
fn listpack_text_bytes(length: usize) -> u32 {
    let header = match length {
        ..64 => 1,
        64..4096 => 2,
        4096.. => 5,
    };
    size_with_backlen(header + length)
}

/// Returns the size of a listpack entry including its trailing `backlen` field.
#[inline]
fn size_with_backlen(bytes: usize) -> u32 {
    let backlen = match bytes {
        ..=127 => 1,
        128..16_383 => 2,
        16_383..2_097_151 => 3,
        2_097_151..268_435_455 => 4,
        268_435_455.. => 5,
    };
    (bytes + backlen) as u32
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn encode_to_vec(value: &[u8]) -> Vec<u8> {
        EncodedElement::new(value).pieces().concat()
    }

    fn values() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![
            prop::collection::vec(any::<u8>(), 0..200),
            any::<i64>().prop_map(|value| value.to_string().into_bytes()),
            (any::<i64>(), 0..64u32).prop_map(|(value, shift)| (value >> shift).to_string().into_bytes()),
            prop::sample::select(vec![125, 126, 127, 128, 16_383, 16_384, 32_510, 32_511, 32_520, 70_000])
                .prop_map(|length| vec![b'x'; length]),
        ]
    }

    proptest! {
        #[test]
        fn encoded_elements_round_trip_from_both_ends(values in prop::collection::vec(values(), 1..5)) {
            let encodings: Vec<Vec<u8>> = values.iter().map(|value| encode_to_vec(value)).collect();
            let all = encodings.concat();
            for (index, value) in values.iter().enumerate() {
                let at = encodings[..index].concat().len();
                let end = at + encodings[index].len();
                prop_assert_eq!(offset_of_index(&all, values.len(), index), at);
                prop_assert_eq!(decode_first(&all[at..]).element.to_vec(), value.clone());
                prop_assert_eq!(decode_last(&all[..end]).raw, &encodings[index][..]);
                prop_assert!(EncodedElement::new(value).matches(&encodings[index]));
                prop_assert_eq!(decode_first(&all[at..]).listpack_bytes(), EncodedElement::new(value).listpack_bytes());
            }
            let sum: usize = values.iter().map(|value| EncodedElement::new(value).listpack_bytes()).sum();
            prop_assert_eq!(listpack_bytes(&all), sum);
        }

        #[test]
        fn encodings_are_equal_only_for_equal_values(one in values(), other in values()) {
            prop_assert_eq!(EncodedElement::new(&one).matches(&encode_to_vec(&other)), one == other);
        }
    }

    #[test]
    fn short_strings_and_integers_are_encoded_compactly() {
        assert_eq!(encode_to_vec(b"").len(), 2);
        assert_eq!(encode_to_vec(&[b'x'; 127]).len(), 129);
        assert_eq!(encode_to_vec(&[b'x'; 128]).len(), 132);
        assert_eq!(encode_to_vec(b"7").len(), 3);
        assert_eq!(encode_to_vec(b"-128").len(), 3);
        assert_eq!(encode_to_vec(b"1700000000").len(), 6);
        assert_eq!(encode_to_vec(b"-9223372036854775808").len(), 10);
        assert_eq!(encode_to_vec(b"007").len(), 5);
    }
}
