//! `server.call`, `server.pcall` and the other functions that the host executes for a script.

use pycluster_resp::{ArgsBuilder, as_integer, push_shortest};

use super::context::YieldReason;
use super::error::push_error_table;
use super::from_reply::push_reply;
use super::function::{NativeResult, RaisedError};
use super::stack::{LuaType, Stack};

/// `server.call(command, ...)`: returns the command's reply. An error reply is raised as a Lua error.
pub(crate) fn call(stack: &mut Stack<'_>) -> NativeResult {
    if yield_request(stack, YieldReason::Call)? { Ok(1) } else { Err(RaisedError::Value) }
}

/// `server.pcall(command, ...)`: returns the command's reply, including an error reply.
pub(crate) fn pcall(stack: &mut Stack<'_>) -> NativeResult {
    match yield_request(stack, YieldReason::Call) {
        Ok(_) | Err(RaisedError::Value) => Ok(1),
        Err(error) => Err(error),
    }
}

/// `server.acl_check_cmd(command, ...)`: returns whether the ACL allows the script's client to run the
/// command.
pub(crate) fn acl_check_cmd(stack: &mut Stack<'_>) -> NativeResult {
    if !yield_request(stack, YieldReason::AclCheck)? {
        return Err(RaisedError::Value);
    }
    let allowed = stack.number(-1) != 0.0;
    stack.push_boolean(allowed);
    Ok(1)
}

/// `server.checkpoint(previous)`: returns a false value once the data is durable, and otherwise the argument for the
/// next call. The first call passes an empty string.
pub(crate) fn checkpoint(stack: &mut Stack<'_>) -> NativeResult {
    if stack.len() != 1 {
        return Err(push_error_table(stack, "ERR server.checkpoint() requires one argument."));
    }
    if yield_request(stack, YieldReason::Checkpoint)? { Ok(1) } else { Err(RaisedError::Value) }
}

/// `server.last_loss()`: returns the Unix times in milliseconds of the shard's last data loss and last rollback.
pub(crate) fn last_loss(stack: &mut Stack<'_>) -> NativeResult {
    yield_without_args(stack, YieldReason::LastLoss)
}

/// `server.await_deletion()`: makes the script's reply wait as the reply to `DEL` does.
pub(crate) fn await_deletion(stack: &mut Stack<'_>) -> NativeResult {
    yield_without_args(stack, YieldReason::AwaitDeletion)
}

/// `server.is_default_cache()`: returns a true value in a cache with the default persistence.
pub(crate) fn is_default_cache(stack: &mut Stack<'_>) -> NativeResult {
    yield_without_args(stack, YieldReason::IsDefaultCache)
}

fn yield_without_args(stack: &mut Stack<'_>, step: YieldReason) -> NativeResult {
    // A request has at least one argument.
    stack.set_len(0);
    stack.push_bytes(b"");
    if yield_request(stack, step)? { Ok(1) } else { Err(RaisedError::Value) }
}

/// Suspends the script so that the host handles the command given by the Lua arguments, then pushes the
/// reply. Returns false for an error reply.
fn yield_request(stack: &mut Stack<'_>, step: YieldReason) -> Result<bool, RaisedError> {
    let context = stack.context();
    let collected = collect_args(stack, &mut context.args.borrow_mut());
    if let Err(text) = collected {
        return Err(push_error_table(stack, text));
    }
    stack.set_len(0);
    if !context.suspend(step) {
        return Err(push_error_table(stack, "ERR server.call can only be called inside a script invocation"));
    }
    let mut reply = context.reply.borrow_mut();
    let succeeded = match reply.queue.as_single_slice() {
        Some(bytes) => push_reply(stack, bytes),
        None => push_reply(stack, &reply.take_all()),
    };
    reply.truncate_all();
    Ok(succeeded)
}

/// Converts the Lua arguments to command arguments.
fn collect_args(stack: &Stack<'_>, args: &mut ArgsBuilder) -> Result<(), &'static str> {
    args.clear();
    if stack.len() == 0 {
        return Err("ERR Please specify at least one argument for this call");
    }
    for index in 1..=stack.len() {
        match stack.type_of(index) {
            LuaType::String => args.push(stack.bytes(index).unwrap_or_default()),
            LuaType::Number => push_number(args, stack.number(index)),
            _ => return Err("ERR Command arguments must be strings or integers"),
        }
    }
    Ok(())
}

/// Formats a number as a command argument. Lua's own formatting loses precision and may use an exponent for
/// integers.
fn push_number(args: &mut ArgsBuilder, value: f64) {
    match as_integer(value) {
        Some(integer) => args.push(itoa::Buffer::new().format(integer).as_bytes()),
        None => {
            let mut digits = Vec::new();
            // Keep the sign of a NaN, which depends on how it was computed.
            if value.is_nan() && value.is_sign_negative() {
                digits.push(b'-');
            }
            push_shortest(&mut digits, value);
            args.push(&digits);
        }
    }
}
