//! The `cjson` library, with the same options as lua-cjson.

use super::json_decode::decode;
use super::json_encode::encode;
use crate::function::{NativeFunction, NativeResult, RaisedError};
use crate::stack::{LuaType, Stack};

/// How to encode NaN and infinity, which JSON does not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InvalidNumberMode {
    Reject,
    Allow,
    Null,
}

/// The `cjson` options. They are shared by all scripts and persist until changed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    /// Whether excessively sparse arrays are encoded as objects instead of being rejected.
    pub(crate) sparse_convert: bool,
    /// An array is excessively sparse if its highest index exceeds both `sparse_safe` and this multiple of
    /// its element count.
    pub(crate) sparse_ratio: i32,
    pub(crate) sparse_safe: i32,
    pub(crate) encode_depth_max: i32,
    pub(crate) decode_depth_max: i32,
    pub(crate) precision: i32,
    pub(crate) encode_invalid: InvalidNumberMode,
    pub(crate) decode_invalid: bool,
    /// Accepted for compatibility; has no effect.
    keep_buffer: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            sparse_convert: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth_max: 1_000,
            decode_depth_max: 1_000,
            precision: 14,
            encode_invalid: InvalidNumberMode::Reject,
            decode_invalid: true,
            keep_buffer: true,
        }
    }
}

/// Pushes the `cjson` table.
pub(crate) fn push_library(stack: &mut Stack<'_>) {
    const FUNCTIONS: &[(&str, NativeFunction)] = &[
        ("encode", encode),
        ("decode", decode),
        ("encode_sparse_array", encode_sparse_array),
        ("encode_max_depth", |stack| {
            configure_integer_option(stack, i32::MAX, |options| &mut options.encode_depth_max)
        }),
        ("decode_max_depth", |stack| {
            configure_integer_option(stack, i32::MAX, |options| &mut options.decode_depth_max)
        }),
        ("encode_number_precision", |stack| {
            configure_integer_option(stack, 14, |options| &mut options.precision)
        }),
        ("encode_keep_buffer", |stack| configure_bool_option(stack, |options| &mut options.keep_buffer)),
        ("encode_invalid_numbers", encode_invalid_numbers),
        ("decode_invalid_numbers", |stack| {
            configure_bool_option(stack, |options| &mut options.decode_invalid)
        }),
        ("new", |stack| {
            push_library(stack);
            Ok(1)
        }),
    ];
    stack.push_table(0, FUNCTIONS.len() + 3);
    stack.add_functions(FUNCTIONS);
    stack.push_pointer(std::ptr::null_mut());
    stack.set_field(-2, "null");
    for (name, text) in [("_NAME", "cjson"), ("_VERSION", "2.1.0")] {
        stack.push_bytes(text.as_bytes());
        stack.set_field(-2, name);
    }
}

/// Rejects more than `count` arguments, and pads missing ones with nil.
fn check_arg_count(stack: &mut Stack<'_>, count: i32) -> Result<(), RaisedError> {
    if stack.len() > count {
        return Err(RaisedError::Argument(count + 1, "found too many arguments".to_owned()));
    }
    stack.set_len(count);
    Ok(())
}

/// Updates an integer option from the argument at `index` unless that is nil, then pushes the current value.
fn update_integer(
    stack: &mut Stack<'_>,
    index: i32,
    setting: &mut i32,
    min: i32,
    max: i32,
) -> Result<(), RaisedError> {
    if stack.type_of(index) != LuaType::Nil {
        let value = stack.integer_argument(index)?;
        if value < i64::from(min) || value > i64::from(max) {
            return Err(RaisedError::Argument(1, format!("expected integer between {min} and {max}")));
        }
        *setting = value as i32;
    }
    stack.push_number(f64::from(*setting));
    Ok(())
}

/// Returns the index of the argument in `choices`, or `None` if the argument is nil. A boolean selects index
/// 0 or 1.
fn enum_argument(stack: &Stack<'_>, index: i32, choices: &[&str]) -> Result<Option<usize>, RaisedError> {
    match stack.type_of(index) {
        LuaType::Nil => Ok(None),
        LuaType::Boolean => Ok(Some(usize::from(stack.is_truthy(index)))),
        _ => {
            let given = stack.bytes_argument(index)?;
            match choices.iter().position(|word| word.as_bytes() == given) {
                Some(found) => Ok(Some(found)),
                None => {
                    let given = String::from_utf8_lossy(given);
                    Err(RaisedError::Argument(index, format!("invalid option '{given}'")))
                }
            }
        }
    }
}

fn update_bool(stack: &mut Stack<'_>, index: i32, setting: &mut bool) -> Result<(), RaisedError> {
    if let Some(chosen) = enum_argument(stack, index, &["off", "on"])? {
        *setting = chosen == 1;
    }
    stack.push_boolean(*setting);
    Ok(())
}

fn configure_integer_option(
    stack: &mut Stack<'_>,
    max: i32,
    option: fn(&mut Options) -> &mut i32,
) -> NativeResult {
    check_arg_count(stack, 1)?;
    let mut options = stack.context().json.get();
    update_integer(stack, 1, option(&mut options), 1, max)?;
    stack.context().json.set(options);
    Ok(1)
}

fn configure_bool_option(stack: &mut Stack<'_>, option: fn(&mut Options) -> &mut bool) -> NativeResult {
    check_arg_count(stack, 1)?;
    let mut options = stack.context().json.get();
    update_bool(stack, 1, option(&mut options))?;
    stack.context().json.set(options);
    Ok(1)
}

/// `cjson.encode_sparse_array([convert [, ratio [, safe]]])`
fn encode_sparse_array(stack: &mut Stack<'_>) -> NativeResult {
    check_arg_count(stack, 3)?;
    let mut options = stack.context().json.get();
    update_bool(stack, 1, &mut options.sparse_convert)?;
    update_integer(stack, 2, &mut options.sparse_ratio, 0, i32::MAX)?;
    update_integer(stack, 3, &mut options.sparse_safe, 0, i32::MAX)?;
    stack.context().json.set(options);
    Ok(3)
}

/// `cjson.encode_invalid_numbers([on | off | "null"])`
fn encode_invalid_numbers(stack: &mut Stack<'_>) -> NativeResult {
    check_arg_count(stack, 1)?;
    let mut options = stack.context().json.get();
    if let Some(chosen) = enum_argument(stack, 1, &["off", "on", "null"])? {
        options.encode_invalid =
            [InvalidNumberMode::Reject, InvalidNumberMode::Allow, InvalidNumberMode::Null][chosen];
    }
    stack.context().json.set(options);
    match options.encode_invalid {
        InvalidNumberMode::Null => stack.push_bytes(b"null"),
        other => stack.push_boolean(other == InvalidNumberMode::Allow),
    }
    Ok(1)
}
