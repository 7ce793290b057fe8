//! Secondary indexes over hashes and JSON documents. This crate does no I/O and does not depend on the engine.

mod arguments;
mod budget;
mod error;
mod reply;

pub use arguments::Arguments;
pub use budget::Budget;
pub use error::{Error, Result};
pub use reply::{Protocol, Reply};
