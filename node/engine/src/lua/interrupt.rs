//! Preemption of scripts: suspends a script at the end of its time slice, and aborts a killed script.

use std::ptr::NonNull;

use mlua_sys as ffi;

use super::context::{Context, Step};
use super::failure::push_failure;
use super::function::Raise;
use super::stack::Stack;
use crate::clock::{ticks, ticks_to_us};

impl Context {
    /// Returns true if the script has used up its time slice.
    #[inline]
    pub fn is_slice_over(&self) -> bool {
        let (start, length_us) = self.slice.get();
        ticks_to_us(ticks().wrapping_sub(start)) >= length_us
    }
}

/// A preemption point: suspends the script if its time slice is over.
///
/// # Errors
/// The script was killed. It cannot catch this error.
pub fn pass(stack: &mut Stack<'_>) -> Result<(), Raise> {
    let context = stack.context();
    if context.end.get().is_none() && context.is_slice_over() {
        context.leave(Step::Slice);
    }
    let Some(text) = context.end.get() else { return Ok(()) };
    stack.set_ended(true);
    Err(push_failure(stack, text))
}

/// The Lua count hook, called every few thousand instructions.
///
/// # Safety
/// `state` must be a live Lua state created by this module.
pub unsafe extern "C-unwind" fn look(state: *mut ffi::lua_State, _event: *mut ffi::lua_Debug) {
    // SAFETY: the caller guarantees that `state` is one of our live states. `is_to_end` has pushed the error
    // value, and the frame that `lua_error` jumps over holds nothing to drop.
    unsafe {
        if is_to_end(state) {
            ffi::lua_error(state);
        }
    }
}

/// Runs a preemption point. Returns true if the script must abort, with the error on top of the stack.
unsafe fn is_to_end(state: *mut ffi::lua_State) -> bool {
    // SAFETY: the only caller, `look`, passes a live, non-null state of ours, whose context outlives this
    // call.
    let mut stack = unsafe { Stack::new(NonNull::new_unchecked(state)) };
    let memory = &stack.context().memory;
    let is_unlimited = memory.set_unlimited(true);
    let is_to_end = pass(&mut stack).is_err();
    memory.set_unlimited(is_unlimited);
    is_to_end
}
