//! The `server` table (alias `redis`), and its functions other than those that run commands.

use pycluster_hashing::sha1_hex;
use pycluster_resp::Protocol;
use pycluster_system::log_lines;
use pycluster_system::version::{REDIS_VERSION, SERVER_NAME, VALKEY_VERSION, Version};

use super::error::push_error_table;
use super::function::{NativeFunction, NativeResult};
use super::server_call::{
    acl_check_cmd, await_deletion, call, checkpoint, is_default_cache, last_loss, pcall,
};
use super::stack::{GLOBALS_INDEX, LuaType, Stack};

/// The API available to both EVAL scripts and library functions.
const FUNCTIONS: &[(&str, NativeFunction)] = &[
    ("call", call),
    ("pcall", pcall),
    ("log", log),
    ("setresp", setresp),
    ("sha1hex", sha1hex),
    ("error_reply", error_reply),
    ("status_reply", status_reply),
    ("set_repl", set_repl),
    ("acl_check_cmd", acl_check_cmd),
    ("await_replica", await_replica),
    ("checkpoint", checkpoint),
    ("last_loss", last_loss),
    ("await_deletion", await_deletion),
    ("is_default_cache", is_default_cache),
];

/// The API available only to EVAL scripts.
const SCRIPT_ONLY_FUNCTIONS: &[(&str, NativeFunction)] =
    &[("breakpoint", breakpoint), ("debug", debug), ("replicate_commands", replicate_commands)];

const REPL_AOF: f64 = 1.0;
const REPL_REPLICA: f64 = 2.0;
const REPL_ALL: f64 = 3.0;

/// The highest level of `server.log`; the lowest is 0.
const LOG_WARNING: f64 = 3.0;

const CONSTANTS: &[(&str, f64)] = &[
    ("LOG_DEBUG", 0.0),
    ("LOG_VERBOSE", 1.0),
    ("LOG_NOTICE", 2.0),
    ("LOG_WARNING", LOG_WARNING),
    ("REPL_NONE", 0.0),
    ("REPL_AOF", REPL_AOF),
    ("REPL_SLAVE", REPL_REPLICA),
    ("REPL_REPLICA", REPL_REPLICA),
    ("REPL_ALL", REPL_ALL),
];

/// The API available while a library loads, in addition to `register_function`.
pub(crate) const LOAD_TIME_FUNCTIONS: &[(&str, NativeFunction)] = &[("log", log)];

/// Installs the table as the globals `server` and `redis`.
pub(crate) fn install(stack: &mut Stack<'_>, for_scripts: bool) {
    push_api_table(stack, FUNCTIONS);
    if for_scripts {
        stack.add_functions(SCRIPT_ONLY_FUNCTIONS);
    }
    stack.push_copy(-1);
    stack.set_field(GLOBALS_INDEX, "redis");
    stack.set_field(GLOBALS_INDEX, "server");
}

/// Pushes a table with `functions` and the API's constants.
pub(crate) fn push_api_table(stack: &mut Stack<'_>, functions: &[(&str, NativeFunction)]) {
    stack.push_table(0, 32);
    stack.add_functions(functions);
    for (name, value) in CONSTANTS {
        stack.push_number(*value);
        stack.set_field(-2, name);
    }
    set_version(stack, "REDIS_VERSION", REDIS_VERSION);
    set_version(stack, "VALKEY_VERSION", VALKEY_VERSION);
    stack.push_bytes(SERVER_NAME.as_bytes());
    stack.set_field(-2, "SERVER_NAME");
}

/// Replace the Redis version in the read-only `server` table of the globals at stack index `globals`.
pub(crate) fn replace_redis_version(stack: &mut Stack<'_>, globals: std::ffi::c_int, version: Version) {
    stack.get_field(globals, "server");
    stack.set_readonly(-1, false);
    set_version(stack, "REDIS_VERSION", version);
    stack.set_readonly(-1, true);
    stack.pop(1);
}

/// Set the fields `name` and `name_NUM` of the table at the top of the stack.
fn set_version(stack: &mut Stack<'_>, name: &str, version: Version) {
    stack.push_bytes(version.to_string().as_bytes());
    stack.set_field(-2, name);
    stack.push_number(f64::from(version.number()));
    stack.set_field(-2, &format!("{name}_NUM"));
}

/// `server.log(level, text, ...)`
fn log(stack: &mut Stack<'_>) -> NativeResult {
    if stack.len() < 2 {
        return Err(push_error_table(stack, "ERR server.log() requires two arguments or more."));
    }
    if !stack.is_number(1) {
        return Err(push_error_table(stack, "ERR First argument must be a number (log level)."));
    }
    let level = stack.number(1).trunc();
    if !(0.0..=LOG_WARNING).contains(&level) {
        return Err(push_error_table(stack, "ERR Invalid log level."));
    }
    let texts = (2..=stack.len()).filter_map(|index| stack.bytes(index));
    let text = texts.map(String::from_utf8_lossy).collect::<Vec<_>>().join(" ");
    if level >= stack.context().log_level.get() {
        log_lines::add(&text);
    }
    Ok(0)
}

/// `server.setresp(version)`: selects the protocol of the replies that the script receives.
fn setresp(stack: &mut Stack<'_>) -> NativeResult {
    if stack.len() != 1 {
        return Err(push_error_table(stack, "ERR server.setresp() requires one argument."));
    }
    let protocol = match stack.number(1).trunc() {
        2.0 => Protocol::Resp2,
        3.0 => Protocol::Resp3,
        _ => return Err(push_error_table(stack, "ERR RESP version must be 2 or 3.")),
    };
    stack.context().reply.borrow_mut().protocol = protocol;
    Ok(0)
}

/// `server.sha1hex(text)`
fn sha1hex(stack: &mut Stack<'_>) -> NativeResult {
    if stack.len() != 1 {
        return Err(push_error_table(stack, "ERR wrong number of arguments"));
    }
    let digest = sha1_hex(stack.bytes(1).unwrap_or_default());
    stack.push_bytes(&digest);
    Ok(1)
}

/// `server.error_reply(text)`: builds a table that becomes an error reply when the script returns it.
fn error_reply(stack: &mut Stack<'_>) -> NativeResult {
    let Some(text) = single_string_argument(stack) else { return Ok(1) };
    // Strip a leading `-`. A single word has no error code, so it gets the prefix `ERR`.
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let text = match memchr::memchr(b' ', text) {
        Some(_) => text.to_vec(),
        None => [b"ERR ", text].concat(),
    };
    stack.push_table(0, 1);
    stack.push_bytes(text.trim_ascii_end());
    stack.set_field(-2, "err");
    Ok(1)
}

/// `server.status_reply(text)`: builds a table that becomes a simple string reply when the script returns it.
fn status_reply(stack: &mut Stack<'_>) -> NativeResult {
    if single_string_argument(stack).is_some() {
        stack.push_table(0, 1);
        stack.push_copy(1);
        stack.set_field(-2, "ok");
    }
    Ok(1)
}

/// Returns the only argument if it is a string. Otherwise pushes an error table for the caller to return.
fn single_string_argument<'s>(stack: &'s mut Stack<'_>) -> Option<&'s [u8]> {
    if stack.len() != 1 || stack.type_of(1) != LuaType::String {
        push_error_table(stack, "ERR wrong number or type of arguments");
        return None;
    }
    stack.bytes(1)
}

/// `server.set_repl(flags)`: enables or disables the propagation of subsequent writes. Replicas and the AOF
/// share one stream, so any non-zero flags enable both.
fn set_repl(stack: &mut Stack<'_>) -> NativeResult {
    if stack.len() != 1 {
        return Err(push_error_table(stack, "ERR server.set_repl() requires one argument."));
    }
    let flags = stack.number(1).trunc();
    if !(0.0..=REPL_ALL).contains(&flags) {
        let text = "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.";
        return Err(push_error_table(stack, text));
    }
    stack.context().is_replicated.set(flags != 0.0);
    Ok(0)
}

/// `server.await_replica()`: defers the script's reply until an in-sync replica on another host has its effects.
fn await_replica(stack: &mut Stack<'_>) -> NativeResult {
    stack.context().awaits_replica.set(true);
    Ok(0)
}

/// `server.breakpoint()`: a no-op, because there is no Lua debugger.
fn breakpoint(stack: &mut Stack<'_>) -> NativeResult {
    stack.push_boolean(false);
    Ok(1)
}

/// `server.debug(...)`: a no-op, because there is no Lua debugger.
fn debug(_stack: &mut Stack<'_>) -> NativeResult {
    Ok(0)
}

/// `server.replicate_commands()`: returns true, because scripts always use effects replication.
fn replicate_commands(stack: &mut Stack<'_>) -> NativeResult {
    stack.push_boolean(true);
    Ok(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_number_packs_one_byte_per_component() {
        assert_eq!(Version::parse("7.2.4").map(Version::number), Some(0x0007_0204));
    }

    #[test]
    fn sha1_hex_is_lowercase() {
        assert_eq!(&sha1_hex(b"a"), b"86f7e437faa5a7fce15d1ddcb9eaeaea377667b8");
    }
}
