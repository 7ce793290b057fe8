//! The JSON serializer behind `cjson.encode`.

use super::json::{InvalidNumberMode, Options};
use super::number_format::push_g_format;
use super::{DEPTH_MAX, PreemptionTicker};
use crate::function::{NativeResult, RaisedError};
use crate::stack::{LuaType, Stack};

/// `cjson.encode(encode_value)`
pub(super) fn encode(stack: &mut Stack<'_>) -> NativeResult {
    if stack.len() != 1 {
        return Err(RaisedError::Argument(1, "expected 1 argument".to_owned()));
    }
    let mut encoder =
        Encoder { out: Vec::new(), options: stack.context().json.get(), ticker: PreemptionTicker::default() };
    encoder.encode_value(stack, 0)?;
    stack.push_bytes(&encoder.out);
    Ok(1)
}

struct Encoder {
    out: Vec<u8>,
    options: Options,
    ticker: PreemptionTicker,
}

/// Returns the error for a value that cannot be serialized.
fn serialization_error<T>(kind: LuaType, reason: &str) -> Result<T, RaisedError> {
    RaisedError::text(format!("Cannot serialise {}: {reason}", kind.name()))
}

impl Encoder {
    /// Encodes the value on top of the stack.
    fn encode_value(&mut self, stack: &mut Stack<'_>, depth: i32) -> Result<(), RaisedError> {
        self.ticker.tick(stack)?;
        match stack.type_of(-1) {
            LuaType::String => self.encode_string(stack.bytes(-1).unwrap_or_default()),
            LuaType::Number => self.encode_number(stack.number(-1))?,
            LuaType::Boolean if stack.is_truthy(-1) => self.out.extend_from_slice(b"true"),
            LuaType::Boolean => self.out.extend_from_slice(b"false"),
            LuaType::Nil => self.out.extend_from_slice(b"null"),
            LuaType::LightUserdata if stack.pointer(-1).is_null() => self.out.extend_from_slice(b"null"),
            LuaType::Table => self.encode_table(stack, depth + 1)?,
            kind => return serialization_error(kind, "type not supported"),
        }
        Ok(())
    }

    fn encode_table(&mut self, stack: &mut Stack<'_>, depth: i32) -> Result<(), RaisedError> {
        if depth > self.options.encode_depth_max.min(DEPTH_MAX) || !stack.reserve(4) {
            return RaisedError::text(format!("Cannot serialise, excessive nesting ({depth})"));
        }
        match self.array_length(stack)? {
            Some(length) if length > 0 => {
                self.out.push(b'[');
                for index in 1..=length {
                    if index > 1 {
                        self.out.push(b',');
                    }
                    stack.get_element(-1, index);
                    self.encode_value(stack, depth)?;
                    stack.pop(1);
                }
                self.out.push(b']');
            }
            _ => self.encode_object(stack, depth)?,
        }
        Ok(())
    }

    /// Returns the length of the table on top of the stack if it is an array, meaning that all its keys are
    /// positive integers.
    fn array_length(&mut self, stack: &mut Stack<'_>) -> Result<Option<i32>, RaisedError> {
        let (mut max_index, mut count) = (0.0_f64, 0_i32);
        stack.push_nil();
        while stack.next(-2) {
            stack.pop(1);
            let key = if stack.type_of(-1) == LuaType::Number { stack.number(-1) } else { 0.0 };
            if key < 1.0 || key.floor() != key {
                stack.pop(1);
                return Ok(None);
            }
            max_index = max_index.max(key);
            count = count.saturating_add(1);
            self.ticker.tick(stack)?;
        }
        let Options { sparse_ratio, sparse_safe, sparse_convert, .. } = self.options;
        if sparse_ratio > 0
            && max_index > f64::from(count) * f64::from(sparse_ratio)
            && max_index > f64::from(sparse_safe)
        {
            return if sparse_convert {
                Ok(None)
            } else {
                serialization_error(LuaType::Table, "excessively sparse array")
            };
        }
        Ok(Some(max_index.min(f64::from(i32::MAX)) as i32))
    }

    fn encode_object(&mut self, stack: &mut Stack<'_>, depth: i32) -> Result<(), RaisedError> {
        self.out.push(b'{');
        let mut is_first = true;
        stack.push_nil();
        while stack.next(-2) {
            if !std::mem::take(&mut is_first) {
                self.out.push(b',');
            }
            match stack.type_of(-2) {
                LuaType::String => self.encode_string(stack.bytes(-2).unwrap_or_default()),
                LuaType::Number => {
                    self.out.push(b'"');
                    self.encode_number(stack.number(-2))?;
                    self.out.push(b'"');
                }
                kind => return serialization_error(kind, "table key must be a number or string"),
            }
            self.out.push(b':');
            self.encode_value(stack, depth)?;
            stack.pop(1);
        }
        self.out.push(b'}');
        Ok(())
    }

    fn encode_number(&mut self, value: f64) -> Result<(), RaisedError> {
        if !value.is_finite() {
            match self.options.encode_invalid {
                InvalidNumberMode::Reject => {
                    return serialization_error(LuaType::Number, "must not be NaN or Inf");
                }
                InvalidNumberMode::Null => {
                    self.out.extend_from_slice(b"null");
                    return Ok(());
                }
                InvalidNumberMode::Allow => {}
            }
        }
        let digits = self.options.precision;
        // Fast path: most numbers are small integers.
        if value as i32 as f64 == value && digits >= 10 && value != 0.0 {
            self.out.extend_from_slice(itoa::Buffer::new().format(value as i32).as_bytes());
        } else {
            push_g_format(&mut self.out, value, digits as usize);
        }
        Ok(())
    }

    fn encode_string(&mut self, text: &[u8]) {
        self.out.reserve(text.len() + 2);
        self.out.push(b'"');
        for byte in text {
            match byte {
                b'"' | b'\\' | b'/' => self.out.extend_from_slice(&[b'\\', *byte]),
                0x08 => self.out.extend_from_slice(b"\\b"),
                b'\t' => self.out.extend_from_slice(b"\\t"),
                b'\n' => self.out.extend_from_slice(b"\\n"),
                0x0C => self.out.extend_from_slice(b"\\f"),
                b'\r' => self.out.extend_from_slice(b"\\r"),
                0..0x20 | 0x7F => self.out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
                _ => self.out.push(*byte),
            }
        }
        self.out.push(b'"');
    }
}
