//! The script sandbox: the safe subset of Lua's standard library plus the server API, all read-only.

use mlua_sys as ffi;
use pycluster_system::clock::{ticks, ticks_to_us};

use super::error::error_handler;
use super::function::{NativeResult, RaisedError};
use super::random::Random;
use super::stack::{GLOBALS_INDEX, LuaType, Stack};
use super::{library, server_table};

/// Standard functions that are removed because they are dangerous or useless in scripts.
const REMOVED_GLOBALS: [&str; 6] = ["dofile", "getfenv", "loadfile", "newproxy", "print", "setfenv"];

/// Populates the globals of a new Lua state and makes them read-only.
pub(crate) fn install_globals(stack: &mut Stack<'_>, for_scripts: bool) {
    for (name, open) in [
        (c"", ffi::luaopen_base as ffi::lua_CFunction),
        (c"table", ffi::luaopen_table),
        (c"string", ffi::luaopen_string),
        (c"math", ffi::luaopen_math),
    ] {
        // SAFETY: these are Lua's own library openers, each called with its name as the only argument. They
        // can only fail on allocation, and the memory limit is off, so the unprotected call does not raise.
        unsafe {
            ffi::lua_pushcfunction(stack.state(), open);
            ffi::lua_pushstring_(stack.state(), name.as_ptr());
            ffi::lua_call(stack.state(), 1, 0);
        }
    }
    for name in REMOVED_GLOBALS {
        stack.push_nil();
        stack.set_field(GLOBALS_INDEX, name);
    }
    stack.get_field(GLOBALS_INDEX, "math");
    stack.add_functions(&[("random", random), ("randomseed", randomseed)]);
    stack.pop(1);
    stack.push_table(0, 1);
    stack.add_functions(&[("clock", clock)]);
    stack.set_field(GLOBALS_INDEX, "os");
    library::install(stack);
    server_table::install(stack, for_scripts);
    if for_scripts {
        for name in ["__server__err__handler", "__redis__err__handler"] {
            stack.push_function(error_handler);
            stack.set_field(GLOBALS_INDEX, name);
        }
    }
    freeze_globals(stack);
}

/// Makes all tables reachable from the globals read-only, as well as the string metatable.
fn freeze_globals(stack: &mut Stack<'_>) {
    stack.push_copy(GLOBALS_INDEX);
    stack.forbid_undefined_keys();
    freeze_table(stack);
    stack.pop(1);
    // The other basic types have no metatable, and scripts cannot set one.
    stack.push_bytes(b"");
    if stack.get_metatable(-1) {
        freeze_table(stack);
        stack.pop(1);
    }
    stack.pop(1);
}

/// Recursively makes the table on top of the stack read-only.
pub(crate) fn freeze_table(stack: &mut Stack<'_>) {
    // Stop at a table that is already read-only, because `_G` contains itself.
    if stack.is_readonly(-1) || !stack.reserve(4) {
        return;
    }
    stack.set_readonly(-1, true);
    stack.push_nil();
    while stack.next(-2) {
        if stack.type_of(-1) == LuaType::Table {
            freeze_table(stack);
        }
        stack.pop(1);
    }
    if stack.get_metatable(-1) {
        freeze_table(stack);
        stack.pop(1);
    }
}

impl Stack<'_> {
    /// Makes reading an undefined key of the table on top of the stack raise an error.
    pub(crate) fn forbid_undefined_keys(&mut self) {
        self.push_table(0, 1);
        self.add_functions(&[("__index", raise_undefined_global)]);
        self.set_metatable(-2);
    }
}

/// The `__index` metamethod that raises the error for an undefined global.
fn raise_undefined_global(stack: &mut Stack<'_>) -> NativeResult {
    let name = String::from_utf8_lossy(stack.bytes(2).unwrap_or_default());
    RaisedError::text(format!("Script attempted to access nonexistent global variable '{name}'"))
}

/// `math.random([lowest,] [highest])`
fn random(stack: &mut Stack<'_>) -> NativeResult {
    let context = stack.context();
    let mut rng = context.random.get();
    let fraction = rng.next_f64();
    context.random.set(rng);
    let limit = |index| stack.integer_argument(index).map(|value| f64::from(value as i32));
    let value = match stack.len() {
        0 => fraction,
        1 => {
            let highest = limit(1)?;
            if highest < 1.0 {
                return Err(RaisedError::Argument(1, "interval is empty".to_owned()));
            }
            (fraction * highest).floor() + 1.0
        }
        2 => {
            let (lowest, highest) = (limit(1)?, limit(2)?);
            if lowest > highest {
                return Err(RaisedError::Argument(2, "interval is empty".to_owned()));
            }
            (fraction * (highest - lowest + 1.0)).floor() + lowest
        }
        _ => return RaisedError::text("wrong number of arguments"),
    };
    stack.push_number(value);
    Ok(1)
}

/// `math.randomseed(seed)`
fn randomseed(stack: &mut Stack<'_>) -> NativeResult {
    let seed = stack.integer_argument(1)? as u32;
    stack.context().random.set(Random::from_seed(seed));
    Ok(0)
}

/// `os.clock()`: returns a time in seconds that is only meaningful for measuring intervals.
fn clock(stack: &mut Stack<'_>) -> NativeResult {
    stack.push_number(ticks_to_us(ticks()) / 1e6);
    Ok(1)
}
