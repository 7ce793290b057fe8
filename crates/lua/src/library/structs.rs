//! The `struct` library: packs and unpacks numbers and strings in C struct layout.

use crate::function::{NativeFunction, NativeResult, RaisedError};
use crate::stack::{LuaType, Stack, truncate_to_i64};

/// Maximum size of an integer.
const INTEGER_BYTES_MAX: usize = 32;
/// The alignment that `!` selects when no number follows it.
const ALIGN_BYTES_MAX: usize = 8;

/// Pushes the `struct` table.
pub(crate) fn push_library(stack: &mut Stack<'_>) {
    const FUNCTIONS: &[(&str, NativeFunction)] = &[("pack", pack), ("unpack", unpack), ("size", size)];
    stack.push_table(0, FUNCTIONS.len());
    stack.add_functions(FUNCTIONS);
}

/// One item of a format string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Item {
    Integer {
        signed: bool,
    },
    Float,
    Double,
    /// `x`: a padding byte.
    Padding,
    /// `cN`: a fixed-length string. With `c0`, packing writes the entire string, and unpacking uses the
    /// previously unpacked number as the length.
    Bytes,
    /// `s`: a NUL-terminated string.
    CString,
    /// An option that produces no data: byte order, alignment or a space.
    Control,
}

/// A format string parser: the remaining input and the current byte order and alignment.
struct Format<'f> {
    rest: &'f [u8],
    is_little_endian: bool,
    align_bytes: usize,
}

impl<'f> Format<'f> {
    fn new(text: &'f [u8]) -> Self {
        // As in C, the format ends at a NUL byte.
        let end = memchr::memchr(0, text).unwrap_or(text.len());
        Self { rest: &text[..end], is_little_endian: cfg!(target_endian = "little"), align_bytes: 1 }
    }

    /// Parses an optional decimal number.
    fn parse_number(&mut self) -> Result<Option<usize>, RaisedError> {
        let digits = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        if digits == 0 {
            return Ok(None);
        }
        let (text, rest) = self.rest.split_at(digits);
        self.rest = rest;
        let value = text
            .iter()
            .try_fold(0_i32, |value, digit| value.checked_mul(10)?.checked_add(i32::from(digit - b'0')));
        match value {
            Some(value) => Ok(Some(value as usize)),
            None => RaisedError::text("integral size overflow"),
        }
    }

    /// Parses the next item. Returns it with its size and the alignment padding that it needs at offset `at`.
    fn next(&mut self, at: usize) -> Result<Option<(Item, usize, usize)>, RaisedError> {
        let Some((letter, rest)) = self.rest.split_first() else { return Ok(None) };
        self.rest = rest;
        let (item, size) = match letter {
            b'b' | b'B' => (Item::Integer { signed: *letter == b'b' }, 1),
            b'h' | b'H' => (Item::Integer { signed: *letter == b'h' }, 2),
            b'l' | b'L' => (Item::Integer { signed: *letter == b'l' }, 8),
            b'i' | b'I' => (Item::Integer { signed: *letter == b'i' }, self.parse_integer_size()?),
            b'f' => (Item::Float, 4),
            b'd' => (Item::Double, 8),
            b'x' => (Item::Padding, 1),
            b'c' => (Item::Bytes, self.parse_number()?.unwrap_or(1)),
            b's' => (Item::CString, 0),
            b' ' => (Item::Control, 0),
            b'<' | b'>' => {
                self.is_little_endian = *letter == b'<';
                (Item::Control, 0)
            }
            b'!' => {
                self.align_bytes = self.parse_number()?.unwrap_or(ALIGN_BYTES_MAX);
                if !self.align_bytes.is_power_of_two() {
                    return RaisedError::text(format!("alignment {} is not a power of 2", self.align_bytes));
                }
                (Item::Control, 0)
            }
            _ => {
                let letter = char::from(*letter);
                return Err(RaisedError::Argument(1, format!("invalid format option '{letter}'")));
            }
        };
        let alignment = if item == Item::Bytes || size == 0 { 1 } else { size.min(self.align_bytes) };
        let padding = alignment.wrapping_sub(at & (alignment - 1)) & (alignment - 1);
        Ok(Some((item, size, padding)))
    }

    fn parse_integer_size(&mut self) -> Result<usize, RaisedError> {
        let size = self.parse_number()?.unwrap_or(4);
        if size > INTEGER_BYTES_MAX {
            return RaisedError::text(format!(
                "integral size {size} is larger than limit of {INTEGER_BYTES_MAX}"
            ));
        }
        Ok(size)
    }

    /// Converts little-endian bytes to the format's byte order, in place.
    fn apply_byte_order(&self, bytes: &mut [u8]) {
        if !self.is_little_endian {
            bytes.reverse();
        }
    }
}

/// `struct.pack(format, value, ...)`
fn pack(stack: &mut Stack<'_>) -> NativeResult {
    let text = stack.bytes_argument(1)?.to_vec();
    // Push a sentinel, so that a missing argument is reported as nil.
    stack.push_nil();
    let mut format = Format::new(&text);
    let mut out = Vec::new();
    let mut argument = 2;
    while let Some((item, size, padding)) = format.next(out.len())? {
        out.resize(out.len() + padding, 0);
        match item {
            Item::Integer { .. } => {
                let value = stack.number_argument(argument)?;
                let value =
                    if value < i64::MAX as f64 { truncate_to_i64(value) as u64 } else { value as u64 };
                let mut bytes = [0; INTEGER_BYTES_MAX];
                bytes[..8].copy_from_slice(
                    &(if value == u64::MAX && stack.number(argument) > 0.0 { 0 } else { value })
                        .to_le_bytes(),
                );
                format.apply_byte_order(&mut bytes[..size]);
                out.extend_from_slice(&bytes[..size]);
            }
            Item::Float => {
                let mut bytes = (stack.number_argument(argument)? as f32).to_le_bytes();
                format.apply_byte_order(&mut bytes);
                out.extend_from_slice(&bytes);
            }
            Item::Double => {
                let mut bytes = stack.number_argument(argument)?.to_le_bytes();
                format.apply_byte_order(&mut bytes);
                out.extend_from_slice(&bytes);
            }
            Item::Padding => out.push(0),
            Item::Bytes | Item::CString => {
                let bytes = stack.bytes_argument(argument)?;
                let size = if size == 0 { bytes.len() } else { size };
                let Some(bytes) = bytes.get(..size) else {
                    return Err(RaisedError::Argument(argument + 1, "string too short".to_owned()));
                };
                out.extend_from_slice(bytes);
                if item == Item::CString {
                    out.push(0);
                }
            }
            Item::Control => {}
        }
        argument += i32::from(!matches!(item, Item::Padding | Item::Control));
    }
    stack.push_bytes(&out);
    Ok(1)
}

/// `struct.unpack(format, text [, position])`: returns the values, followed by the position of the first
/// unread byte.
fn unpack(stack: &mut Stack<'_>) -> NativeResult {
    let text = stack.bytes_argument(1)?.to_vec();
    let data = stack.bytes_argument(2)?.to_vec();
    let position = if matches!(stack.type_of(3), LuaType::None | LuaType::Nil) {
        1
    } else {
        stack.integer_argument(3)?
    };
    if position == 0 {
        return Err(RaisedError::Argument(3, "offset must be 1 or greater".to_owned()));
    }
    // Map a negative position to an offset far past the end.
    let mut at = usize::try_from(position - 1).unwrap_or(usize::MAX / 2);
    stack.set_len(2);
    let mut format = Format::new(&text);
    while let Some((item, size, padding)) = format.next(at)? {
        at += padding;
        let mut bytes = checked_slice(&data, at, size)?;
        if !stack.reserve(2) {
            return RaisedError::text("stack overflow (too many results)");
        }
        match item {
            Item::Integer { signed } => {
                let value = decode_integer(&format, bytes);
                let is_negative = signed && size < 8 && size > 0 && value >> (8 * size - 1) & 1 == 1;
                let value = if is_negative { value | (u64::MAX << (8 * size - 1)) } else { value };
                stack.push_number(if signed { value as i64 as f64 } else { value as f64 });
            }
            Item::Float => {
                stack.push_number(f64::from(f32::from_bits(decode_integer(&format, bytes) as u32)))
            }
            Item::Double => stack.push_number(f64::from_bits(decode_integer(&format, bytes))),
            Item::Bytes => {
                if size == 0 {
                    if !stack.is_number(-1) || stack.len() == 2 {
                        return RaisedError::text("format 'c0' needs a previous size");
                    }
                    let length = usize::try_from(truncate_to_i64(stack.number(-1))).unwrap_or(usize::MAX / 2);
                    stack.pop(1);
                    bytes = checked_slice(&data, at, length)?;
                }
                stack.push_bytes(bytes);
            }
            Item::CString => {
                let rest = &data[at..];
                let Some(end) = memchr::memchr(0, rest) else {
                    return RaisedError::text("unfinished string in data");
                };
                stack.push_bytes(&rest[..end]);
                at += end + 1;
            }
            Item::Padding | Item::Control => {}
        }
        at += bytes.len();
    }
    stack.push_number((at + 1) as f64);
    Ok(stack.len() - 2)
}

fn checked_slice(data: &[u8], at: usize, size: usize) -> Result<&[u8], RaisedError> {
    data.get(at..at.saturating_add(size))
        .ok_or_else(|| RaisedError::Argument(2, "data string too short".to_owned()))
}

/// Decodes the low 64 bits of an integer in the format's byte order.
fn decode_integer(format: &Format<'_>, bytes: &[u8]) -> u64 {
    let add = |value: u64, byte: &u8| (value << 8) | u64::from(*byte);
    if format.is_little_endian {
        bytes.iter().take(8).rev().fold(0, add)
    } else {
        bytes.iter().rev().take(8).rev().fold(0, add)
    }
}

/// `struct.size(format)`
fn size(stack: &mut Stack<'_>) -> NativeResult {
    let text = stack.bytes_argument(1)?.to_vec();
    let mut format = Format::new(&text);
    let mut at = 0;
    while let Some((item, size, padding)) = format.next(at)? {
        match item {
            Item::CString => return Err(RaisedError::Argument(1, "option 's' has no fixed size".to_owned())),
            Item::Bytes if size == 0 => {
                return Err(RaisedError::Argument(1, "option 'c0' has no fixed size".to_owned()));
            }
            _ => at += padding + size,
        }
    }
    stack.push_number(at as f64);
    Ok(1)
}
