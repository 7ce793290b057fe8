//! Converts CBOR (RFC 8949) with typed arrays (RFC 8746) to JSON text. Redis 8.8 saves documents in this form.

use crate::string::write_quoted;
use crate::{DEPTH_MAX, DOCUMENT_BYTES_MAX, Number, ParseError};

const UNSIGNED: u8 = 0;
const NEGATIVE: u8 = 1;
const BYTES: u8 = 2;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;
const MAP: u8 = 5;
const TAG: u8 = 6;
const SIMPLE: u8 = 7;
/// The additional information that marks a container of indefinite length, and the byte that ends one.
const INDEFINITE: u8 = 31;
const BREAK: u8 = 0xff;
/// Redis's private tag for an array of little-endian bfloat16 numbers.
const BFLOAT16_ARRAY_TAG: u64 = 0x1_0000;

/// Converts one untrusted CBOR item. The result still has to be normalised, which also rejects names that are
/// not strings and numbers that are not finite.
pub(crate) fn to_json(input: &[u8]) -> Result<Vec<u8>, ParseError> {
    let mut decoder = Decoder { rest: input, out: Vec::new() };
    match decoder.item(0) {
        Some(()) if decoder.rest.is_empty() => Ok(decoder.out),
        _ => Err(ParseError {
            reason: "malformed or unsupported CBOR",
            offset: input.len() - decoder.rest.len(),
        }),
    }
}

struct Decoder<'a> {
    rest: &'a [u8],
    out: Vec<u8>,
}

/// The element type of a typed array.
#[derive(Clone, Copy)]
enum Element {
    Unsigned,
    Signed,
    Float,
    BFloat16,
}

impl<'a> Decoder<'a> {
    fn item(&mut self, depth: usize) -> Option<()> {
        let (major, info, argument) = self.head()?;
        match (major, info) {
            (ARRAY | MAP, _) if depth < DEPTH_MAX => {
                self.container(major == MAP, (info != INDEFINITE).then_some(argument), depth + 1)?;
            }
            (_, INDEFINITE) => return None,
            (UNSIGNED, _) => Number::Integer(argument.into()).write_json(&mut self.out),
            (NEGATIVE, _) => Number::Integer(-1 - i128::from(argument)).write_json(&mut self.out),
            (TEXT, _) => {
                let text = str::from_utf8(self.take(argument)?).ok()?;
                write_quoted(&mut self.out, text);
            }
            (TAG, _) => self.typed_array(argument)?,
            (SIMPLE, 20) => self.out.extend_from_slice(b"false"),
            (SIMPLE, 21) => self.out.extend_from_slice(b"true"),
            (SIMPLE, 22) => self.out.extend_from_slice(b"null"),
            // An encoder shortens a double only if that is lossless, so all of its digits are significant.
            (SIMPLE, 25) => self.write_exact(from_half(argument)),
            (SIMPLE, 26) => self.write_exact(f32::from_bits(argument as u32)),
            (SIMPLE, 27) => Number::Float(f64::from_bits(argument)).write_json(&mut self.out),
            _ => return None,
        }
        self.check_size()
    }

    fn container(&mut self, is_map: bool, count: Option<u64>, depth: usize) -> Option<()> {
        self.out.push(if is_map { b'{' } else { b'[' });
        for index in 0..count.unwrap_or(u64::MAX) {
            if count.is_none() && self.rest.first() == Some(&BREAK) {
                self.take(1)?;
                break;
            }
            if index > 0 {
                self.out.push(b',');
            }
            if is_map {
                self.item(depth)?;
                self.out.push(b':');
            }
            self.item(depth)?;
        }
        self.out.push(if is_map { b'}' } else { b']' });
        Some(())
    }

    fn typed_array(&mut self, tag: u64) -> Option<()> {
        // The low bits of a standard tag are: float, signed, little-endian, and two bits for the width.
        let (element, width, is_little_endian) = match tag {
            64..=71 => (Element::Unsigned, 1 << (tag & 3), tag & 4 != 0),
            72..=79 => (Element::Signed, 1 << (tag & 3), tag & 4 != 0),
            80..=82 | 84..=86 => (Element::Float, 2 << (tag & 3), tag & 4 != 0),
            BFLOAT16_ARRAY_TAG => (Element::BFloat16, 2, true),
            _ => return None,
        };
        let (BYTES, ..INDEFINITE, length) = self.head()? else { return None };
        let bytes = self.take(length).filter(|bytes| bytes.len() % width == 0)?;
        self.out.push(b'[');
        for (index, chunk) in bytes.chunks(width).enumerate() {
            if index > 0 {
                self.out.push(b',');
            }
            let unused_bits = 64 - 8 * width;
            let bits = if is_little_endian {
                big_endian(chunk).swap_bytes() >> unused_bits
            } else {
                big_endian(chunk)
            };
            match (element, width) {
                (Element::Unsigned, _) => Number::Integer(bits.into()).write_json(&mut self.out),
                (Element::Signed, _) => {
                    Number::Integer(((bits << unused_bits) as i64 >> unused_bits).into())
                        .write_json(&mut self.out);
                }
                (Element::BFloat16, _) => self.write_exact(f32::from_bits((bits as u32) << 16)),
                (Element::Float, 2) => self.write_exact(from_half(bits)),
                (Element::Float, 4) => self.write_single(f32::from_bits(bits as u32)),
                (Element::Float, _) => Number::Float(f64::from_bits(bits)).write_json(&mut self.out),
            }
            self.check_size()?;
        }
        self.out.push(b']');
        Some(())
    }

    /// Reads an item's major type, additional information and argument.
    fn head(&mut self) -> Option<(u8, u8, u64)> {
        let first = self.take(1)?[0];
        let info = first & 31;
        let argument = match info {
            ..24 | INDEFINITE => info.into(),
            24..28 => big_endian(self.take(1 << (info - 24))?),
            _ => return None,
        };
        Some((first >> 5, info, argument))
    }

    fn take(&mut self, length: u64) -> Option<&'a [u8]> {
        self.rest.split_off(..usize::try_from(length).ok()?)
    }

    fn write_exact(&mut self, value: f32) {
        Number::Float(value.into()).write_json(&mut self.out);
    }

    /// Writes a fraction with the digits that Redis prints, which keeps an embedding short. The same rounding
    /// would change a large whole number.
    fn write_single(&mut self, value: f32) {
        if value.fract() == 0.0 {
            self.write_exact(value);
        } else {
            self.out.extend_from_slice(ryu::Buffer::new().format(value).as_bytes());
        }
    }

    fn check_size(&self) -> Option<()> {
        (self.out.len() <= DOCUMENT_BYTES_MAX).then_some(())
    }
}

fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |value, byte| value << 8 | u64::from(*byte))
}

/// Converts an IEEE 754 half-precision number. Infinities become NaN.
fn from_half(bits: u64) -> f32 {
    let (exponent, fraction) = ((bits >> 10 & 31) as u32, (bits & 1023) as u32);
    let magnitude = match exponent {
        0 => fraction as f32 / (1 << 24) as f32,
        31 => f32::NAN,
        _ => f32::from_bits((exponent + 127 - 15) << 23 | fraction << 13),
    };
    if bits & 0x8000 == 0 { magnitude } else { -magnitude }
}
