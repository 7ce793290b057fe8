//! The libraries that scripts get in addition to Lua's standard ones: `bit`, `cjson`, `cmsgpack` and
//! `struct`.

mod bits;
mod json;
mod json_decode;
mod json_encode;
mod msgpack;
mod number_format;
mod structs;

pub(crate) use json::Options as JsonOptions;

use super::function::RaisedError;
use super::interrupt::preemption_point;
use super::stack::{GLOBALS_INDEX, Stack};

/// Installs all four libraries as globals.
pub(crate) fn install(stack: &mut Stack<'_>) {
    for (name, open) in [
        ("bit", bits::push_library as fn(&mut Stack<'_>)),
        ("cjson", json::push_library),
        ("cmsgpack", msgpack::push_library),
        ("struct", structs::push_library),
    ] {
        open(stack);
        stack.set_field(GLOBALS_INDEX, name);
    }
}

/// Hard limit on table nesting when encoding or decoding, regardless of the options, because each level uses
/// native stack space.
const DEPTH_MAX: i32 = 2_000;

/// Number of values processed between two checks of the time slice.
const VALUES_PER_TIME_CHECK: u32 = 4_096;

/// Counts processed values, so that a long library call can be preempted like a loop in a script.
#[derive(Debug, Default)]
struct PreemptionTicker(u32);

impl PreemptionTicker {
    /// Counts one value, and periodically checks the time slice.
    ///
    /// # Errors
    /// The script was killed.
    #[inline]
    fn tick(&mut self, stack: &mut Stack<'_>) -> Result<(), RaisedError> {
        self.0 += 1;
        if self.0.is_multiple_of(VALUES_PER_TIME_CHECK) { preemption_point(stack) } else { Ok(()) }
    }
}
