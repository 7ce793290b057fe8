//! The commands of the extension types, one folder per type. See "Add a value type" in
//! docs/internals/extending.md.

mod dialect;
#[cfg(any(test, feature = "testing"))]
mod example;
mod filters;
mod json;
mod sketches;
mod vector_set;

use crate::Command;

/// The command tables of each type.
pub const TABLES: &[&[&[Command]]] = &[
    json::TABLES,
    filters::bloom::TABLES,
    filters::cuckoo::TABLES,
    sketches::count_min::TABLES,
    sketches::top_k::TABLES,
    sketches::t_digest::TABLES,
    vector_set::TABLES,
    #[cfg(any(test, feature = "testing"))]
    example::TABLES,
];
