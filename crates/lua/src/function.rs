//! The calling convention for Rust functions that are exposed to Lua.

use std::ffi::{CString, c_int, c_void};
use std::ptr::NonNull;

use mlua_sys as ffi;

use super::stack::Stack;

/// An error that a native function raises in Lua.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RaisedError {
    /// A message, which is prefixed with the source location in the script.
    Text(String),
    /// A bad argument: its index and a description of the problem.
    Argument(c_int, String),
    /// The value on top of the stack is the error.
    Value,
}

impl RaisedError {
    /// Returns an `Err` with this message.
    pub(crate) fn text<T>(text: impl Into<String>) -> Result<T, Self> {
        Err(Self::Text(text.into()))
    }
}

/// The number of return values on top of the stack, or the error to raise.
pub(crate) type NativeResult = Result<c_int, RaisedError>;

/// A native function that Lua can call. Its arguments are on the stack.
pub(crate) type NativeFunction = fn(&mut Stack<'_>) -> NativeResult;

/// Pushes a native function as a Lua closure.
pub(super) fn push(stack: &mut Stack<'_>, function: NativeFunction) {
    stack.push_pointer(function as *mut c_void);
    // SAFETY: the state is live, and the function pointer that was just pushed becomes the single upvalue
    // that `trampoline` expects.
    unsafe { ffi::lua_pushcclosure(stack.state(), trampoline, 1) }
}

/// The C trampoline that Lua calls for a [`NativeFunction`], which is stored in its only upvalue.
///
/// Raising a Lua error jumps over this frame, so the frame must hold nothing that needs dropping at that
/// point.
unsafe extern "C-unwind" fn trampoline(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: only `push` creates this closure, so `state` is one of our live states and upvalue 1 is a
    // `NativeFunction`; scripts cannot change upvalues. `call_native_function` has dropped all Rust values
    // before an error jumps over this frame.
    unsafe {
        match call_native_function(state) {
            Outcome::Results(count) => count,
            Outcome::Error => ffi::lua_error(state),
            Outcome::Argument(index) => ffi::luaL_argerror(state, index, ffi::lua_tostring(state, -1)),
        }
    }
}

/// The action that `trampoline` takes after all Rust values have been dropped.
enum Outcome {
    Results(c_int),
    Error,
    /// Raise an argument error with the message on top of the stack.
    Argument(c_int),
}

unsafe fn call_native_function(state: *mut ffi::lua_State) -> Outcome {
    // SAFETY: `trampoline` passes a live, non-null state of ours. Upvalue 1 is the `NativeFunction` pointer
    // that `push` stored, so the transmute restores its original type.
    let (mut stack, function) = unsafe {
        let stack = Stack::new(NonNull::new_unchecked(state));
        let function = stack.pointer(ffi::lua_upvalueindex(1));
        (stack, std::mem::transmute::<*mut c_void, NativeFunction>(function))
    };
    let was_unlimited = stack.context().memory.set_unlimited(true);
    let outcome = match function(&mut stack) {
        Ok(count) => Outcome::Results(count),
        Err(RaisedError::Value) => Outcome::Error,
        Err(RaisedError::Text(text)) => {
            stack.push_bytes(text.as_bytes());
            stack.prepend_location();
            Outcome::Error
        }
        Err(RaisedError::Argument(index, text)) => {
            let text = CString::new(text).unwrap_or_default();
            stack.push_bytes(text.to_bytes());
            Outcome::Argument(index)
        }
    };
    let memory = &stack.context().memory;
    memory.set_unlimited(was_unlimited);
    if memory.is_exceeded() && !was_unlimited {
        memory.set_unlimited(true);
        stack.push_bytes(b"not enough memory");
        stack.context().memory.set_unlimited(false);
        return Outcome::Error;
    }
    outcome
}
