//! Scripting: the Lua 5.1 interpreter and the API available to scripts.
//!
//! The Lua source comes from the `lua-src` crate and is patched by `build/edits.rs`. A [`Machine`] runs one
//! script at a time in a coroutine with its own stack, and has no access to keys or clients.

mod calling;
mod context;
mod failure;
mod from_reply;
mod function;
mod interrupt;
mod library;
mod machine;
mod memory;
mod random;
mod registration;
mod sandbox;
mod server_table;
mod stack;
#[cfg(test)]
mod tests;
mod to_reply;

pub use context::Step;
pub use machine::{Compiled, Machine};
pub use server_table::sha1_hex;
