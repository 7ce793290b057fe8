//! The commands of the built-in data types, and the commands that apply to any key.

pub(crate) mod generic;
pub(crate) mod geo;
pub(crate) mod hash;
pub(crate) mod list;
pub(crate) mod set;
pub(crate) mod sorted_set;
pub(crate) mod stream;
pub(crate) mod string;
