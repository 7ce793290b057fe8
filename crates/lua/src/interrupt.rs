//! Preemption of scripts: suspends a script at the end of its time slice, and aborts a killed script.

use std::ptr::NonNull;

use mlua_sys as ffi;
use pycluster_system::clock::{ticks, ticks_to_us};

use super::context::{Context, YieldReason};
use super::error::push_error_table;
use super::function::RaisedError;
use super::stack::Stack;

impl Context {
    /// Returns true if the script has used up its time slice.
    #[inline]
    pub(crate) fn is_time_slice_over(&self) -> bool {
        let (start, length_us) = self.time_slice.get();
        ticks_to_us(ticks().wrapping_sub(start)) >= length_us
    }
}

/// A preemption point: suspends the script if its time slice is over.
///
/// # Errors
/// The script was killed. It cannot catch this error.
pub(crate) fn preemption_point(stack: &mut Stack<'_>) -> Result<(), RaisedError> {
    let context = stack.context();
    if context.abort_error.get().is_none() && context.is_time_slice_over() {
        context.suspend(YieldReason::SliceExpired);
    }
    let Some(text) = context.abort_error.get() else { return Ok(()) };
    stack.set_aborting(true);
    Err(push_error_table(stack, text))
}

/// The Lua count hook, called every few thousand instructions.
///
/// # Safety
/// `state` must be a live Lua state created by this module.
pub(crate) unsafe extern "C-unwind" fn count_hook(state: *mut ffi::lua_State, _event: *mut ffi::lua_Debug) {
    // SAFETY: the caller guarantees that `state` is one of our live states. `should_abort` has pushed the
    // error value, and the frame that `lua_error` jumps over holds nothing to drop.
    unsafe {
        if should_abort(state) {
            ffi::lua_error(state);
        }
    }
}

/// Runs a preemption point. Returns true if the script must abort, with the error on top of the stack.
unsafe fn should_abort(state: *mut ffi::lua_State) -> bool {
    // SAFETY: the only caller, `count_hook`, passes a live, non-null state of ours, whose context outlives
    // this call.
    let mut stack = unsafe { Stack::new(NonNull::new_unchecked(state)) };
    let memory = &stack.context().memory;
    let was_unlimited = memory.set_unlimited(true);
    let should_abort = preemption_point(&mut stack).is_err();
    memory.set_unlimited(was_unlimited);
    should_abort
}
