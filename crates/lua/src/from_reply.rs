//! Conversion of RESP replies to Lua values.

use pycluster_resp::frames::FrameReader;
use pycluster_resp::{parse_double, parse_i64};

use super::stack::{LuaType, Stack};

/// Maximum nesting depth. No command's reply is nested this deeply.
const DEPTH_MAX: usize = 256;

/// Pushes the Lua value for a RESP reply. Returns false if the reply is an error.
///
/// A RESP type with no Lua equivalent becomes a table with a single field that names the type.
pub(crate) fn push_reply(stack: &mut Stack<'_>, reply: &[u8]) -> bool {
    push_value(stack, &mut FrameReader::new(reply), 0);
    reply.first() != Some(&b'-')
}

fn push_value(stack: &mut Stack<'_>, rest: &mut FrameReader<'_>, depth: usize) {
    if depth > DEPTH_MAX || !stack.reserve(5) {
        *rest = FrameReader::default();
        return stack.push_nil();
    }
    let (kind, line) = rest.header().unwrap_or_default();
    let number = || parse_i64(line).unwrap_or(-1);
    let length = || usize::try_from(number()).ok();
    match kind {
        b':' => stack.push_number(number() as f64),
        b'$' => match rest.body(line) {
            Some(bytes) => stack.push_bytes(bytes),
            None => stack.push_boolean(false),
        },
        b'+' => push_field(stack, "ok", |stack| stack.push_bytes(line)),
        b'-' => push_error_reply(stack, line),
        b'*' | b'>' => match length() {
            Some(length) => push_array(stack, rest, length, depth),
            None => stack.push_boolean(false),
        },
        b'#' => stack.push_boolean(line == b"t"),
        b',' => {
            push_field(stack, "double", |stack| stack.push_number(parse_double(line).unwrap_or(f64::NAN)))
        }
        b'(' => push_field(stack, "big_number", |stack| stack.push_bytes(line)),
        b'=' => {
            let text = rest.body(line).unwrap_or_default();
            let (format, text) = text.split_at(text.len().min(3));
            push_field(stack, "verbatim_string", |stack| {
                stack.push_table(0, 2);
                stack.push_bytes(text.get(1..).unwrap_or_default());
                stack.set_field(-2, "string");
                stack.push_bytes(format);
                stack.set_field(-2, "format");
            });
        }
        b'%' => push_field(stack, "map", |stack| {
            let length = length().unwrap_or_default();
            stack.push_table(0, length);
            for _ in 0..length {
                push_value(stack, rest, depth + 1);
                push_value(stack, rest, depth + 1);
                set_unless_nil(stack);
            }
        }),
        b'~' => push_field(stack, "set", |stack| {
            let length = length().unwrap_or_default();
            stack.push_table(0, length);
            for _ in 0..length {
                push_value(stack, rest, depth + 1);
                stack.push_boolean(true);
                set_unless_nil(stack);
            }
        }),
        _ => stack.push_nil(),
    }
}

fn push_array(stack: &mut Stack<'_>, rest: &mut FrameReader<'_>, length: usize, depth: usize) {
    stack.push_table(length, 0);
    for index in 1..=length {
        push_value(stack, rest, depth + 1);
        stack.set_element(-2, index as i32);
    }
}

/// Pops a key and a value and stores them in the table below them. A pair with a nil key is dropped.
fn set_unless_nil(stack: &mut Stack<'_>) {
    if stack.type_of(-2) != LuaType::Nil { stack.set(-3) } else { stack.pop(2) }
}

/// Pushes a table with a single field.
fn push_field(stack: &mut Stack<'_>, name: &str, push: impl FnOnce(&mut Stack<'_>)) {
    stack.push_table(0, 1);
    stack.push_bytes(name.as_bytes());
    push(stack);
    stack.set(-3);
}

/// Pushes a command's error reply, marked as already counted in the error statistics.
fn push_error_reply(stack: &mut Stack<'_>, text: &[u8]) {
    push_field(stack, "err", |stack| stack.push_bytes(text));
    stack.push_boolean(true);
    stack.set_field(-2, "ignore_error_stats_update");
}
