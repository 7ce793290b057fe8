//! `server.register_function`, through which a library declares its functions.

use std::ffi::c_int;

use super::error::push_error_table;
use super::function::{NativeResult, RaisedError};
use super::server_table;
use super::stack::{LuaType, Stack};

/// A function registered by a library.
#[derive(Debug)]
pub struct Registration {
    pub name: Vec<u8>,
    pub description: Option<Vec<u8>>,
    pub flags: Vec<Vec<u8>>,
    pub function: c_int,
}

/// Pushes the restricted table of globals that a library sees while it loads.
pub(crate) fn push_loading_globals(stack: &mut Stack<'_>) {
    stack.push_table(0, 2);
    server_table::push_api_table(stack, server_table::LOAD_TIME_FUNCTIONS);
    stack.push_function(register_function);
    stack.set_field(-2, "register_function");
    stack.forbid_undefined_keys();
    stack.push_copy(-1);
    stack.set_field(-3, "server");
    stack.set_field(-2, "redis");
    stack.forbid_undefined_keys();
}

/// `server.register_function(name, callback)`, or `server.register_function{...}` with named arguments.
fn register_function(stack: &mut Stack<'_>) -> NativeResult {
    let registration = match stack.len() {
        1 if stack.type_of(1) == LuaType::Table => from_named_args(stack),
        1 => Err(
            "calling server.register_function with a single argument is only applicable to Lua table (representing \
             named arguments).",
        ),
        2 => from_positional_args(stack),
        _ => Err("wrong number of arguments to server.register_function"),
    };
    match registration {
        Ok(registration) => {
            stack.context().registrations.borrow_mut().push(registration);
            Ok(0)
        }
        Err(text) => Err(registration_error(stack, text)),
    }
}

fn registration_error(stack: &mut Stack<'_>, text: &str) -> RaisedError {
    push_error_table(stack, &format!("ERR {text}"))
}

fn from_positional_args(stack: &mut Stack<'_>) -> Result<Registration, &'static str> {
    let name = stack.bytes(1).ok_or("first argument to server.register_function must be a string")?.to_vec();
    if stack.type_of(2) != LuaType::Function {
        return Err("second argument to server.register_function must be a function");
    }
    Ok(Registration { name, description: None, flags: Vec::new(), function: stack.create_ref() })
}

fn from_named_args(stack: &mut Stack<'_>) -> Result<Registration, &'static str> {
    let (mut name, mut description, mut function, mut flags) = (None, None, None, Vec::new());
    stack.push_nil();
    while stack.next(1) {
        match stack.type_of(-2) {
            LuaType::String => {}
            LuaType::Number => return Err("unknown argument given to server.register_function"),
            _ => return Err("named argument key given to server.register_function is not a string"),
        }
        match stack.bytes(-2).unwrap_or_default().to_ascii_lowercase().as_slice() {
            b"function_name" => {
                let value = stack.bytes(-1);
                name = Some(
                    value
                        .ok_or("function_name argument given to server.register_function must be a string")?
                        .to_vec(),
                );
            }
            b"description" => {
                let value = stack.bytes(-1);
                description = Some(
                    value
                        .ok_or("description argument given to server.register_function must be a string")?
                        .to_vec(),
                );
            }
            b"callback" if stack.type_of(-1) == LuaType::Function => {
                stack.push_copy(-1);
                function = Some(stack.create_ref());
            }
            b"callback" => {
                return Err("callback argument given to server.register_function must be a function");
            }
            b"flags" if stack.type_of(-1) == LuaType::Table => flags = read_flags(stack)?,
            b"flags" => {
                return Err(
                    "flags argument to server.register_function must be a table representing function flags",
                );
            }
            _ => return Err("unknown argument given to server.register_function"),
        }
        stack.pop(1);
    }
    let name = name.ok_or("server.register_function must get a function name argument")?;
    let function = function.ok_or("server.register_function must get a callback argument")?;
    Ok(Registration { name, description, flags, function })
}

/// Reads the function flags from the table on top of the stack.
fn read_flags(stack: &mut Stack<'_>) -> Result<Vec<Vec<u8>>, &'static str> {
    const KNOWN_FLAGS: [&[u8]; 5] =
        [b"no-writes", b"allow-oom", b"allow-stale", b"no-cluster", b"allow-cross-slot-keys"];
    let mut flags = Vec::new();
    while stack.get_element(-1, flags.len() as c_int + 1) != LuaType::Nil {
        let flag = stack.bytes(-1).unwrap_or_default().to_ascii_lowercase();
        if !KNOWN_FLAGS.contains(&flag.as_slice()) {
            return Err("unknown flag given");
        }
        flags.push(flag);
        stack.pop(1);
    }
    stack.pop(1);
    Ok(flags)
}
