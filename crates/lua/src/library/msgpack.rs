//! The `cmsgpack` library: MessagePack encoding and decoding.

use super::{DEPTH_MAX, PreemptionTicker};
use crate::error::push_string_error;
use crate::function::{NativeFunction, NativeResult, RaisedError};
use crate::stack::{LuaType, Stack};

/// Maximum table nesting when encoding. Deeper tables are encoded as nil, which also breaks cycles.
const PACK_DEPTH_MAX: u32 = 16;

/// Pushes the `cmsgpack` table.
pub(crate) fn push_library(stack: &mut Stack<'_>) {
    const FUNCTIONS: &[(&str, NativeFunction)] =
        &[("pack", pack), ("unpack", unpack), ("unpack_one", unpack_one), ("unpack_limit", unpack_limit)];
    const METADATA: [(&str, &str); 4] = [
        ("_NAME", "cmsgpack"),
        ("_VERSION", "lua-cmsgpack 0.4.0"),
        ("_COPYRIGHT", "Copyright (C) 2012, Redis Ltd."),
        ("_DESCRIPTION", "MessagePack C implementation for Lua"),
    ];
    stack.push_table(0, FUNCTIONS.len() + METADATA.len());
    stack.add_functions(FUNCTIONS);
    for (name, text) in METADATA {
        stack.push_bytes(text.as_bytes());
        stack.set_field(-2, name);
    }
}

/// `cmsgpack.pack(pack_value, ...)`: returns the concatenated encodings of all arguments.
fn pack(stack: &mut Stack<'_>) -> NativeResult {
    let count = stack.len();
    if count == 0 {
        return Err(RaisedError::Argument(0, "MessagePack pack needs input.".to_owned()));
    }
    let mut packer = Packer { out: Vec::new(), ticker: PreemptionTicker::default() };
    for index in 1..=count {
        if !stack.reserve(1) {
            return RaisedError::text("stack overflow (in function mp_check)");
        }
        stack.push_copy(index);
        packer.pack_value(stack, 0)?;
        stack.pop(1);
    }
    stack.push_bytes(&packer.out);
    Ok(1)
}

struct Packer {
    out: Vec<u8>,
    ticker: PreemptionTicker,
}

impl Packer {
    /// Encodes the value on top of the stack.
    fn pack_value(&mut self, stack: &mut Stack<'_>, depth: u32) -> Result<(), RaisedError> {
        self.ticker.tick(stack)?;
        match stack.type_of(-1) {
            LuaType::String => self.pack_bytes(stack.bytes(-1).unwrap_or_default()),
            LuaType::Boolean => self.out.push(if stack.is_truthy(-1) { 0xC3 } else { 0xC2 }),
            LuaType::Number => self.pack_number(stack.number(-1)),
            LuaType::Table if depth < PACK_DEPTH_MAX => self.pack_table(stack, depth + 1)?,
            _ => self.out.push(0xC0),
        }
        Ok(())
    }

    fn pack_table(&mut self, stack: &mut Stack<'_>, depth: u32) -> Result<(), RaisedError> {
        if !stack.reserve(4) {
            return RaisedError::text("stack overflow (in function table_is_an_array)");
        }
        let (count, is_array) = self.count_keys(stack)?;
        if is_array {
            self.write_header(count, 0x90, 0xDC);
            for index in 1..=count {
                stack.get_element(-1, index as i32);
                self.pack_value(stack, depth)?;
                stack.pop(1);
            }
            return Ok(());
        }
        self.write_header(count, 0x80, 0xDE);
        stack.push_nil();
        while stack.next(-2) {
            stack.push_copy(-2);
            self.pack_value(stack, depth)?;
            stack.pop(1);
            self.pack_value(stack, depth)?;
            stack.pop(1);
        }
        Ok(())
    }

    /// Returns the number of keys in the table on top of the stack, and whether they are exactly the integers
    /// from 1 to that number.
    fn count_keys(&mut self, stack: &mut Stack<'_>) -> Result<(usize, bool), RaisedError> {
        let (mut count, mut max_index, mut is_array) = (0, 0.0_f64, true);
        stack.push_nil();
        while stack.next(-2) {
            stack.pop(1);
            let key = if stack.type_of(-1) == LuaType::Number { stack.number(-1) } else { 0.0 };
            is_array &= key > 0.0 && f64::from(key as i32) == key;
            max_index = max_index.max(key);
            count += 1;
            self.ticker.tick(stack)?;
        }
        Ok((count, is_array && max_index == count as f64))
    }

    /// Writes an array or map header. A length up to 15 is stored in the type byte, and a larger one follows
    /// it.
    fn write_header(&mut self, count: usize, short: u8, long: u8) {
        match count {
            0..16 => self.out.push(short | count as u8),
            16..0x1_0000 => {
                self.out.push(long);
                self.out.extend_from_slice(&(count as u16).to_be_bytes());
            }
            _ => {
                self.out.push(long + 1);
                self.out.extend_from_slice(&(count as u32).to_be_bytes());
            }
        }
    }

    fn pack_bytes(&mut self, bytes: &[u8]) {
        match bytes.len() {
            length @ 0..32 => self.out.push(0xA0 | length as u8),
            length @ 32..0x100 => self.out.extend_from_slice(&[0xD9, length as u8]),
            length @ 0x100..0x1_0000 => {
                self.out.push(0xDA);
                self.out.extend_from_slice(&(length as u16).to_be_bytes());
            }
            length => {
                self.out.push(0xDB);
                self.out.extend_from_slice(&(length as u32).to_be_bytes());
            }
        }
        self.out.extend_from_slice(bytes);
    }

    fn pack_number(&mut self, value: f64) {
        const I64_LIMIT: f64 = 9_223_372_036_854_775_808.0;
        if value.floor() == value && (-I64_LIMIT..I64_LIMIT).contains(&value) {
            return self.pack_integer(value as i64);
        }
        if f64::from(value as f32) == value {
            self.out.push(0xCA);
            self.out.extend_from_slice(&(value as f32).to_be_bytes());
        } else {
            self.out.push(0xCB);
            self.out.extend_from_slice(&value.to_be_bytes());
        }
    }

    fn pack_integer(&mut self, value: i64) {
        let (kind, bytes) = match value {
            -32..128 => return self.out.push(value as u8),
            128..0x100 => (0xCC, 1),
            0x100..0x1_0000 => (0xCD, 2),
            0x1_0000..0x1_0000_0000 => (0xCE, 4),
            0x1_0000_0000.. => (0xCF, 8),
            -0x80..-32 => (0xD0, 1),
            -0x8000..-0x80 => (0xD1, 2),
            -0x8000_0000..-0x8000 => (0xD2, 4),
            _ => (0xD3, 8),
        };
        self.out.push(kind);
        self.out.extend_from_slice(&value.to_be_bytes()[8 - bytes..]);
    }
}

/// `cmsgpack.unpack(text)`: returns all values in `text`.
fn unpack(stack: &mut Stack<'_>) -> NativeResult {
    unpack_values(stack, None, 0)
}

/// `cmsgpack.unpack_one(text [, offset])`: returns the offset of the next value (-1 at the end) and the
/// decoded value.
fn unpack_one(stack: &mut Stack<'_>) -> NativeResult {
    let offset = offset_argument(stack, 2)?;
    unpack_values(stack, Some(1), offset)
}

/// `cmsgpack.unpack_limit(text, limit [, offset])`
fn unpack_limit(stack: &mut Stack<'_>) -> NativeResult {
    let limit = stack.integer_argument(2)?;
    let offset = offset_argument(stack, 3)?;
    // If both are zero, decode all values and do not return an offset, like `unpack`.
    unpack_values(stack, (limit != 0 || offset != 0).then_some(limit), offset)
}

fn offset_argument(stack: &Stack<'_>, index: i32) -> Result<i64, RaisedError> {
    if matches!(stack.type_of(index), LuaType::None | LuaType::Nil) {
        Ok(0)
    } else {
        stack.integer_argument(index)
    }
}

fn unpack_values(stack: &mut Stack<'_>, limit: Option<i64>, offset: i64) -> NativeResult {
    let text = stack.bytes_argument(1)?.to_vec();
    if offset < 0 || limit.is_some_and(|limit| limit < 0) {
        let length = text.len();
        return RaisedError::text(format!(
            "Invalid request to unpack with offset of {offset} and limit of {length}."
        ));
    }
    let Some(rest) = text.get(offset as usize..) else {
        return RaisedError::text(format!("Start offset {offset} greater than input length {}.", text.len()));
    };
    stack.set_len(1);
    let mut unpacker = Unpacker { rest, ticker: PreemptionTicker::default() };
    let mut count = 0;
    while !unpacker.rest.is_empty() && limit.is_none_or(|limit| i64::from(count) < limit) {
        unpacker.unpack_value(stack, 0)?;
        count += 1;
    }
    if limit.is_some() {
        let remaining = unpacker.rest.len();
        stack.push_number(if remaining == 0 { -1.0 } else { (text.len() - remaining) as f64 });
        stack.insert(2);
        count += 1;
    }
    Ok(count)
}

struct Unpacker<'t> {
    rest: &'t [u8],
    ticker: PreemptionTicker,
}

impl<'t> Unpacker<'t> {
    fn take(&mut self, count: usize) -> Result<&'t [u8], RaisedError> {
        let Some((taken, rest)) = self.rest.split_at_checked(count) else {
            return RaisedError::text("Missing bytes in input.");
        };
        self.rest = rest;
        Ok(taken)
    }

    fn read_unsigned(&mut self, count: usize) -> Result<u64, RaisedError> {
        Ok(self.take(count)?.iter().fold(0, |value, byte| (value << 8) | u64::from(*byte)))
    }

    /// Reads a big-endian two's complement integer of `count` bytes.
    fn read_signed(&mut self, count: usize) -> Result<i64, RaisedError> {
        let unused = 64 - 8 * count as u32;
        Ok((self.read_unsigned(count)? << unused) as i64 >> unused)
    }

    /// Decodes the next value and pushes it.
    fn unpack_value(&mut self, stack: &mut Stack<'_>, depth: i32) -> Result<(), RaisedError> {
        self.ticker.tick(stack)?;
        if depth > DEPTH_MAX || !stack.reserve(3) {
            return RaisedError::text("stack overflow (in function mp_decode_to_lua_array)");
        }
        let first = self.take(1)?[0];
        match first {
            0..0x80 => stack.push_number(f64::from(first)),
            0x80..0x90 => self.unpack_map(stack, u64::from(first & 15), depth + 1)?,
            0x90..0xA0 => self.unpack_array(stack, u64::from(first & 15), depth + 1)?,
            0xA0..0xC0 => self.unpack_bytes(stack, u64::from(first & 31))?,
            0xC0 => stack.push_nil(),
            0xC2 | 0xC3 => stack.push_boolean(first == 0xC3),
            0xCA => stack.push_number(f64::from(f32::from_bits(self.read_unsigned(4)? as u32))),
            0xCB => stack.push_number(f64::from_bits(self.read_unsigned(8)?)),
            0xCC..0xD0 => stack.push_number(self.read_unsigned(1 << (first - 0xCC))? as f64),
            0xD0..0xD4 => stack.push_number(self.read_signed(1 << (first - 0xD0))? as f64),
            0xD9..0xDC => {
                let length = self.read_unsigned(1 << (first - 0xD9))?;
                self.unpack_bytes(stack, length)?;
            }
            0xDC | 0xDD => {
                let count = self.read_unsigned(2 << (first - 0xDC))?;
                self.unpack_array(stack, count, depth + 1)?;
            }
            0xDE | 0xDF => {
                let count = self.read_unsigned(2 << (first - 0xDE))?;
                self.unpack_map(stack, count, depth + 1)?;
            }
            0xE0.. => stack.push_number(f64::from(first as i8)),
            _ => return RaisedError::text("Bad data format in input."),
        }
        Ok(())
    }

    fn unpack_bytes(&mut self, stack: &mut Stack<'_>, length: u64) -> Result<(), RaisedError> {
        stack.push_bytes(self.take(length as usize)?);
        Ok(())
    }

    fn unpack_array(&mut self, stack: &mut Stack<'_>, count: u64, depth: i32) -> Result<(), RaisedError> {
        stack.push_table(0, 0);
        for index in 1..=count {
            self.unpack_value(stack, depth)?;
            stack.set_element(-2, index as i32);
        }
        Ok(())
    }

    fn unpack_map(&mut self, stack: &mut Stack<'_>, count: u64, depth: i32) -> Result<(), RaisedError> {
        stack.push_table(0, 0);
        for _ in 0..count {
            self.unpack_value(stack, depth)?;
            self.unpack_value(stack, depth)?;
            let key = stack.type_of(-2);
            if key == LuaType::Nil || (key == LuaType::Number && stack.number(-2).is_nan()) {
                let name = if key == LuaType::Nil { "nil" } else { "NaN" };
                return Err(push_string_error(stack, &format!("table index is {name}")));
            }
            stack.set(-3);
        }
        Ok(())
    }
}
