//! The tests of the lower crates that need a running node, in one folder per crate.

mod commands;
mod protocol;
mod server;
mod store;
mod system;
