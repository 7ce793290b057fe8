//! `server.call`, `server.pcall` and `server.acl_check_cmd`: running commands from a script.

use super::context::Step;
use super::failure::push_failure;
use super::from_reply::push_reply;
use super::function::{Answer, Raise};
use super::stack::{Kind, Stack};
use crate::resp::{Words, push_shortest, whole_number};

/// `server.call(command, ...)`: returns the command's reply. An error reply is raised as a Lua error.
pub fn call(stack: &mut Stack<'_>) -> Answer {
    if ask(stack, Step::Call)? { Ok(1) } else { Err(Raise::Value) }
}

/// `server.pcall(command, ...)`: returns the command's reply, including an error reply.
pub fn pcall(stack: &mut Stack<'_>) -> Answer {
    match ask(stack, Step::Call) {
        Ok(_) | Err(Raise::Value) => Ok(1),
        Err(error) => Err(error),
    }
}

/// `server.acl_check_cmd(command, ...)`: returns whether the ACL allows the script's client to run the
/// command.
pub fn acl_check_cmd(stack: &mut Stack<'_>) -> Answer {
    if !ask(stack, Step::Permission)? {
        return Err(Raise::Value);
    }
    let may = stack.number(-1) != 0.0;
    stack.push_boolean(may);
    Ok(1)
}

/// Suspends the script so that the host handles the command given by the Lua arguments, then pushes the
/// reply. Returns false for an error reply.
fn ask(stack: &mut Stack<'_>, step: Step) -> Result<bool, Raise> {
    let context = stack.context();
    let gathered = gather(stack, &mut context.words.borrow_mut());
    if let Err(text) = gathered {
        return Err(push_failure(stack, text));
    }
    stack.set_len(0);
    if !context.leave(step) {
        return Err(push_failure(stack, "ERR server.call can only be called inside a script invocation"));
    }
    let mut reply = context.reply.borrow_mut();
    let succeeded = match reply.queue.single() {
        Some(bytes) => push_reply(stack, bytes),
        None => push_reply(stack, &reply.take_all()),
    };
    reply.truncate_all();
    Ok(succeeded)
}

/// Converts the Lua arguments to command arguments.
fn gather(stack: &Stack<'_>, words: &mut Words) -> Result<(), &'static str> {
    words.clear();
    if stack.len() == 0 {
        return Err("ERR Please specify at least one argument for this call");
    }
    for index in 1..=stack.len() {
        match stack.kind(index) {
            Kind::String => words.push(stack.bytes(index).unwrap_or_default()),
            Kind::Number => push_number(words, stack.number(index)),
            _ => return Err("ERR Command arguments must be strings or integers"),
        }
    }
    Ok(())
}

/// Formats a number as a command argument. Lua's own formatting loses precision and may use an exponent for
/// integers.
fn push_number(words: &mut Words, value: f64) {
    match whole_number(value) {
        Some(whole) => words.push(itoa::Buffer::new().format(whole).as_bytes()),
        None => {
            let mut digits = Vec::new();
            // Keep the sign of a NaN, which depends on how it was computed.
            if value.is_nan() && value.is_sign_negative() {
                digits.push(b'-');
            }
            push_shortest(&mut digits, value);
            words.push(&digits);
        }
    }
}
