//! Conversion of a script's return value to a RESP reply.

use pycluster_resp::{Protocol, Reply};

use super::error::{trim_trailing_newlines, truncate_at_nul};
use super::stack::{LuaType, Stack, truncate_to_i64};

/// Maximum table nesting, which also stops the recursion for a table that contains itself.
const DEPTH_MAX: u32 = 1_000;

/// Pops the top value and writes it as a reply. `protocol` is the protocol that the script selected, and
/// `depth` is the current table nesting level.
pub(crate) fn write_value(stack: &mut Stack<'_>, reply: &mut Reply, protocol: Protocol, depth: u32) {
    if depth > DEPTH_MAX || !stack.reserve(6) {
        reply.error("ERR reached lua stack limit");
        return stack.pop(1);
    }
    match stack.type_of(-1) {
        LuaType::String => reply.bulk(stack.bytes(-1).unwrap_or_default()),
        LuaType::Number => reply.integer(truncate_to_i64(stack.number(-1))),
        LuaType::Boolean => match (protocol, stack.is_truthy(-1)) {
            (Protocol::Resp3, value) => reply.boolean(value),
            (_, true) => reply.integer(1),
            (_, false) => reply.null(),
        },
        LuaType::Table => write_table(stack, reply, protocol, depth + 1),
        _ => reply.null(),
    }
    stack.pop(1);
}

fn write_table(stack: &mut Stack<'_>, reply: &mut Reply, protocol: Protocol, depth: u32) {
    let before = stack.len();
    // A table is an array unless it has a field that marks it as another reply type.
    if write_error(stack, reply)
        || write_status(stack, reply)
        || write_double(stack, reply)
        || write_big_number(stack, reply)
        || write_verbatim(stack, reply)
        || write_map(stack, reply, protocol, depth)
        || write_set(stack, reply, protocol, depth)
    {
        return stack.set_len(before);
    }
    let deferred_length = reply.begin_aggregate();
    let mut count = 0;
    while stack.get_element(-1, count + 1) != LuaType::Nil {
        write_value(stack, reply, protocol, depth);
        count += 1;
    }
    stack.pop(1);
    reply.end_array(deferred_length, count as usize);
}

/// Pushes the field `name` of the top table if it has type `kind`. Otherwise pushes nothing and returns
/// false.
fn push_field_if_type(stack: &mut Stack<'_>, name: &str, kind: LuaType) -> bool {
    if stack.get_field(-1, name) == kind {
        return true;
    }
    stack.pop(1);
    false
}

fn write_error(stack: &mut Stack<'_>, reply: &mut Reply) -> bool {
    let is_error = push_field_if_type(stack, "err", LuaType::String);
    if is_error {
        reply.error_bytes(trim_trailing_newlines(truncate_at_nul(stack.bytes(-1).unwrap_or_default())));
    }
    is_error
}

fn write_status(stack: &mut Stack<'_>, reply: &mut Reply) -> bool {
    let is_status = push_field_if_type(stack, "ok", LuaType::String);
    if is_status {
        reply.simple_bytes(truncate_at_nul(stack.bytes(-1).unwrap_or_default()));
    }
    is_status
}

fn write_double(stack: &mut Stack<'_>, reply: &mut Reply) -> bool {
    let is_double = push_field_if_type(stack, "double", LuaType::Number);
    if is_double {
        reply.double(stack.number(-1));
    }
    is_double
}

fn write_big_number(stack: &mut Stack<'_>, reply: &mut Reply) -> bool {
    let is_big = push_field_if_type(stack, "big_number", LuaType::String);
    if is_big {
        let digits = truncate_at_nul(stack.bytes(-1).unwrap_or_default())
            .iter()
            .map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte });
        reply.big_number(&digits.collect::<Vec<_>>());
    }
    is_big
}

fn write_verbatim(stack: &mut Stack<'_>, reply: &mut Reply) -> bool {
    if !push_field_if_type(stack, "verbatim_string", LuaType::Table) {
        return false;
    }
    let format = stack.get_field(-1, "format");
    let string = stack.get_field(-2, "string");
    let is_verbatim = format == LuaType::String && string == LuaType::String;
    if is_verbatim {
        let format = stack.bytes(-2).unwrap_or_default();
        reply.verbatim_as(format, stack.bytes(-1).unwrap_or_default());
    } else {
        stack.pop(3);
    }
    is_verbatim
}

fn write_map(stack: &mut Stack<'_>, reply: &mut Reply, protocol: Protocol, depth: u32) -> bool {
    let is_map = push_field_if_type(stack, "map", LuaType::Table);
    if is_map {
        let deferred_length = reply.begin_aggregate();
        let mut count = 0;
        stack.push_nil();
        while stack.next(-2) {
            stack.push_copy(-2);
            write_value(stack, reply, protocol, depth);
            write_value(stack, reply, protocol, depth);
            count += 1;
        }
        reply.end_map(deferred_length, count);
    }
    is_map
}

fn write_set(stack: &mut Stack<'_>, reply: &mut Reply, protocol: Protocol, depth: u32) -> bool {
    let is_set = push_field_if_type(stack, "set", LuaType::Table);
    if is_set {
        let deferred_length = reply.begin_aggregate();
        let mut count = 0;
        stack.push_nil();
        while stack.next(-2) {
            stack.pop(1);
            stack.push_copy(-1);
            write_value(stack, reply, protocol, depth);
            count += 1;
        }
        reply.end_set(deferred_length, count);
    }
    is_set
}
