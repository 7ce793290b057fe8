//! Scripting: the Lua 5.1 interpreter and the API available to scripts.
//!
//! The Lua source comes from the `lua-src` crate and is patched by `build/edits.rs`. A [`Interpreter`] runs
//! one script at a time in a coroutine with its own stack, and has no access to keys or clients.

mod context;
mod error;
mod from_reply;
mod function;
mod interpreter;
mod interrupt;
mod library;
mod memory;
mod random;
mod registration;
mod sandbox;
mod server_call;
mod server_table;
mod stack;
#[cfg(test)]
mod tests;
mod to_reply;

pub use context::YieldReason;
pub use interpreter::{CompiledRef, Interpreter};
