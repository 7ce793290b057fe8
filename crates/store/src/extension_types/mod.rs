//! The values of the extension types: their representation in the keyspace, and their RDB form.

pub mod count_min;
#[cfg(any(test, feature = "testing"))]
pub mod example;
pub mod filters;
pub mod json;
mod saving;
pub mod t_digest;
pub mod top_k;
pub mod vector_set;

use crate::collections::extension::ExtensionType;

/// All extension types. The keyspace, the RDB code and the conformance tests use this list.
pub static ALL: &[&ExtensionType] = &[
    &json::TYPE,
    &filters::BLOOM_TYPE,
    &filters::CUCKOO_TYPE,
    &count_min::TYPE,
    &top_k::TYPE,
    &t_digest::TYPE,
    &vector_set::TYPE,
    #[cfg(any(test, feature = "testing"))]
    &example::TYPE,
];
