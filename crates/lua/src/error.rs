//! Script errors. In Lua, an error is a table with a message and a source location.

use super::function::{NativeResult, RaisedError};
use super::stack::{LuaType, SourceLocation, Stack};

/// Maximum number of bytes shown from an error value that is not a table.
const NON_TABLE_ERROR_BYTES_MAX: usize = 100;

/// An error that a script raised or returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptError {
    pub text: Vec<u8>,
    /// Whether the error is the reply of a command that the script ran, and so is already in the error
    /// statistics.
    pub is_counted: bool,
    message_len: usize,
}

impl ScriptError {
    /// Returns the message without the source location.
    pub fn message(&self) -> &[u8] {
        &self.text[..self.message_len]
    }

    /// Converts the value on top of the stack to an error. If `has_failed` is false, the value is the
    /// script's result, and only a table with an `err` field is an error.
    pub(crate) fn from_stack(stack: &mut Stack<'_>, has_failed: bool) -> Option<Self> {
        if stack.type_of(-1) != LuaType::Table {
            // Only call `bytes` on a failure, because it converts a number to a string in place.
            let text = if has_failed { stack.bytes(-1)? } else { return None };
            let shown = &text[..text.len().min(NON_TABLE_ERROR_BYTES_MAX)];
            let text = [b"ERR Error running script, ", shown].concat();
            return Some(Self { message_len: text.len(), text, is_counted: false });
        }
        let kind = stack.get_field(-1, "err");
        let mut text = match stack.bytes(-1) {
            Some(text) if has_failed => truncate_at_nul(text).to_vec(),
            Some(text) if kind == LuaType::String => trim_trailing_newlines(truncate_at_nul(text)).to_vec(),
            _ if has_failed => b"ERR unknown error".to_vec(),
            _ => {
                stack.pop(1);
                return None;
            }
        };
        stack.get_field(-2, "ignore_error_stats_update");
        let is_counted = stack.type_of(-1) == LuaType::Boolean && stack.is_truthy(-1);
        let message_len = text.len();
        stack.get_field(-3, "source");
        stack.get_field(-4, "line");
        if let (true, Some(line), Some(source)) = (has_failed, stack.bytes(-1), stack.bytes(-2)) {
            text.extend_from_slice(&[b" script: on ", source, b":", line, b"."].concat());
        }
        stack.pop(4);
        Some(Self { text, is_counted, message_len })
    }
}

/// Truncates `text` at the first NUL byte, like a C string.
pub(crate) fn truncate_at_nul(text: &[u8]) -> &[u8] {
    &text[..memchr::memchr(0, text).unwrap_or(text.len())]
}

/// Strips trailing CR and LF characters from an error message.
pub(crate) fn trim_trailing_newlines(text: &[u8]) -> &[u8] {
    let last = text.iter().rposition(|byte| !matches!(byte, b'\r' | b'\n'));
    &text[..last.map_or(0, |last| last + 1)]
}

/// Pushes a plain string as the error value.
pub(crate) fn push_string_error(stack: &mut Stack<'_>, text: &str) -> RaisedError {
    stack.push_bytes(text.as_bytes());
    RaisedError::Value
}

/// Pushes an error table, `{err = text}`.
pub(crate) fn push_error_table(stack: &mut Stack<'_>, text: &str) -> RaisedError {
    stack.push_table(0, 1);
    stack.push_bytes(text.as_bytes());
    stack.set_field(-2, "err");
    RaisedError::Value
}

/// The Lua error handler: converts the error to a table and adds the source location.
pub(crate) fn error_handler(stack: &mut Stack<'_>) -> NativeResult {
    if let Some(text) = stack.context().abort_error.get() {
        // The script was killed, so report that error even if the script replaced it with another error.
        stack.set_len(0);
        push_error_table(stack, text);
    }
    if stack.type_of(1) != LuaType::Table {
        let text = stack.bytes(1).map_or_else(|| stack.type_of(1).name().as_bytes().to_vec(), <[u8]>::to_vec);
        stack.push_table(0, 3);
        stack.push_bytes(&[b"ERR ", &text[..]].concat());
        stack.set_field(-2, "err");
        stack.insert(1);
    }
    stack.set_len(1);
    // If a native function raised the error, report the location of its caller.
    let location = stack.location(1).filter(|location| !location.is_native).or_else(|| stack.location(2));
    if let (Some(SourceLocation { source, line, .. }), false) = (location, stack.is_readonly(1)) {
        stack.push_bytes(&source);
        stack.set_field(1, "source");
        stack.push_number(f64::from(line));
        stack.set_field(1, "line");
    }
    Ok(1)
}
