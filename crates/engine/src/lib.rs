//! A running node: the reactor that serves its sockets, the loading of its files, and [`engine::Engine`], which
//! combines them with the store and the commands.
//!
//! The library does not depend on Python. `python.rs` (feature `python`) is a thin binding over
//! [`engine::Engine`] and the proxy.

pub mod engine;
mod loading;
#[cfg(feature = "python")]
mod python;
mod reactor;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
