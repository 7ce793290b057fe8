//! The code that the commands of several data types share.

pub(crate) mod blocking;
pub(crate) mod comparison;
pub(crate) mod edit_outcome;
pub(crate) mod expiry;
pub(crate) mod help;
pub(crate) mod multi_pop;
pub(crate) mod nested;
pub(crate) mod options;
pub(crate) mod replicate;
pub(crate) mod sampling;
pub(crate) mod scan_cursor;
pub(crate) mod scan_options;
pub(crate) mod string_value;
