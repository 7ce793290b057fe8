//! The `bit` library: bitwise operations on the low 32 bits of numbers.

use crate::function::{NativeFunction, NativeResult, RaisedError};
use crate::stack::Stack;

/// Pushes the `bit` table.
pub(crate) fn push_library(stack: &mut Stack<'_>) {
    const FUNCTIONS: &[(&str, NativeFunction)] = &[
        ("tobit", |stack| unary_op(stack, |value| value)),
        ("bnot", |stack| unary_op(stack, |value| !value)),
        ("bswap", |stack| unary_op(stack, i32::swap_bytes)),
        ("band", |stack| fold_op(stack, |left, right| left & right)),
        ("bor", |stack| fold_op(stack, |left, right| left | right)),
        ("bxor", |stack| fold_op(stack, |left, right| left ^ right)),
        ("lshift", |stack| shift_op(stack, i32::wrapping_shl)),
        ("rshift", |stack| shift_op(stack, |value, by| (value as u32).wrapping_shr(by) as i32)),
        ("arshift", |stack| shift_op(stack, i32::wrapping_shr)),
        ("rol", |stack| shift_op(stack, |value, by| value.rotate_left(by % 32))),
        ("ror", |stack| shift_op(stack, |value, by| value.rotate_right(by % 32))),
        ("tohex", tohex),
    ];
    stack.push_table(0, FUNCTIONS.len());
    stack.add_functions(FUNCTIONS);
}

/// Rounds an argument to an integer and returns its low 32 bits.
fn int32_argument(stack: &Stack<'_>, index: i32) -> Result<i32, RaisedError> {
    /// 2^52 + 2^51. Adding it moves the integer part of a number into the low bits of the significand.
    const ROUNDING_BIAS: f64 = 6_755_399_441_055_744.0;
    Ok((stack.number_argument(index)? + ROUNDING_BIAS).to_bits() as i32)
}

fn unary_op(stack: &mut Stack<'_>, operation: fn(i32) -> i32) -> NativeResult {
    let value = operation(int32_argument(stack, 1)?);
    stack.push_number(f64::from(value));
    Ok(1)
}

fn fold_op(stack: &mut Stack<'_>, operation: fn(i32, i32) -> i32) -> NativeResult {
    let mut value = int32_argument(stack, 1)?;
    for index in 2..=stack.len() {
        value = operation(value, int32_argument(stack, index)?);
    }
    stack.push_number(f64::from(value));
    Ok(1)
}

fn shift_op(stack: &mut Stack<'_>, operation: fn(i32, u32) -> i32) -> NativeResult {
    let value = operation(int32_argument(stack, 1)?, int32_argument(stack, 2)? as u32);
    stack.push_number(f64::from(value));
    Ok(1)
}

/// `bit.tohex(value [, digits])`: returns the lowest `digits` hex digits, in upper case if `digits` is
/// negative.
fn tohex(stack: &mut Stack<'_>) -> NativeResult {
    let value = int32_argument(stack, 1)?;
    let count = if stack.len() < 2 { 8 } else { int32_argument(stack, 2)? };
    let text = if count < 0 { format!("{value:08X}") } else { format!("{value:08x}") };
    let shown = count.unsigned_abs().min(8) as usize;
    stack.push_bytes(&text.as_bytes()[8 - shown..]);
    Ok(1)
}
