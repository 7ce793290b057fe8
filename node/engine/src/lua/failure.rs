//! Script errors. In Lua, an error is a table with a message and a source location.

use super::function::{Answer, Raise};
use super::stack::{Kind, Place, Stack};

/// Maximum number of bytes shown from an error value that is not a table.
const PLAIN_BYTES_MAX: usize = 100;

/// An error that a script raised or returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub text: Vec<u8>,
    /// Whether the error is the reply of a command that the script ran, and so is already in the error
    /// statistics.
    pub is_counted: bool,
    text_bytes: usize,
}

impl Failure {
    /// Returns the message without the source location.
    pub fn text_alone(&self) -> &[u8] {
        &self.text[..self.text_bytes]
    }

    /// Converts the value on top of the stack to an error. If `has_failed` is false, the value is the
    /// script's result, and only a table with an `err` field is an error.
    pub fn of(stack: &mut Stack<'_>, has_failed: bool) -> Option<Self> {
        if stack.kind(-1) != Kind::Table {
            // Only call `bytes` on a failure, because it converts a number to a string in place.
            let text = if has_failed { stack.bytes(-1)? } else { return None };
            let shown = &text[..text.len().min(PLAIN_BYTES_MAX)];
            let text = [b"ERR Error running script, ", shown].concat();
            return Some(Self { text_bytes: text.len(), text, is_counted: false });
        }
        let kind = stack.get_field(-1, "err");
        let mut text = match stack.bytes(-1) {
            Some(text) if has_failed => until_zero(text).to_vec(),
            Some(text) if kind == Kind::String => without_last_breaks(until_zero(text)).to_vec(),
            _ if has_failed => b"ERR unknown error".to_vec(),
            _ => {
                stack.pop(1);
                return None;
            }
        };
        stack.get_field(-2, "ignore_error_stats_update");
        let is_counted = stack.kind(-1) == Kind::Boolean && stack.is_true(-1);
        let text_bytes = text.len();
        stack.get_field(-3, "source");
        stack.get_field(-4, "line");
        if let (true, Some(line), Some(source)) = (has_failed, stack.bytes(-1), stack.bytes(-2)) {
            text.extend_from_slice(&[b" script: on ", source, b":", line, b"."].concat());
        }
        stack.pop(4);
        Some(Self { text, is_counted, text_bytes })
    }
}

/// Truncates `text` at the first NUL byte, like a C string.
pub fn until_zero(text: &[u8]) -> &[u8] {
    &text[..memchr::memchr(0, text).unwrap_or(text.len())]
}

/// Strips trailing CR and LF characters from an error message.
pub fn without_last_breaks(text: &[u8]) -> &[u8] {
    let last = text.iter().rposition(|byte| !matches!(byte, b'\r' | b'\n'));
    &text[..last.map_or(0, |last| last + 1)]
}

/// Pushes a plain string as the error value.
pub fn push_plain(stack: &mut Stack<'_>, text: &str) -> Raise {
    stack.push_bytes(text.as_bytes());
    Raise::Value
}

/// Pushes an error table, `{err = text}`.
pub fn push_failure(stack: &mut Stack<'_>, text: &str) -> Raise {
    stack.push_table(0, 1);
    stack.push_bytes(text.as_bytes());
    stack.set_field(-2, "err");
    Raise::Value
}

/// The Lua error handler: converts the error to a table and adds the source location.
pub fn explain(stack: &mut Stack<'_>) -> Answer {
    if let Some(text) = stack.context().end.get() {
        // The script was killed, so report that error even if the script replaced it.
        stack.set_len(0);
        push_failure(stack, text);
    }
    if stack.kind(1) != Kind::Table {
        let text = stack.bytes(1).map_or_else(|| stack.kind(1).name().as_bytes().to_vec(), <[u8]>::to_vec);
        stack.push_table(0, 3);
        stack.push_bytes(&[b"ERR ", &text[..]].concat());
        stack.set_field(-2, "err");
        stack.insert(1);
    }
    stack.set_len(1);
    // If a native function raised the error, report the location of its caller.
    let place = stack.place(1).filter(|place| !place.is_native).or_else(|| stack.place(2));
    if let (Some(Place { source, line, .. }), false) = (place, stack.is_readonly(1)) {
        stack.push_bytes(&source);
        stack.set_field(1, "source");
        stack.push_number(f64::from(line));
        stack.set_field(1, "line");
    }
    Ok(1)
}
