//! The TDIGEST.* commands.

mod modify;
mod query;

use pycluster_sketch::t_digest::TDigest;

use super::storage::Sketch;
use crate::collections::extension::ExtensionType;
use crate::command_table::CommandError;
use crate::commands::Command;
use crate::extension_types::t_digest::TYPE;

pub(in crate::value_types) const TABLES: &[&[Command]] = &[modify::TABLE, query::TABLE];

impl Sketch for TDigest {
    const MISSING_KEY: CommandError = CommandError::from_static("ERR T-Digest: key does not exist");
    const EXISTING_KEY: CommandError = CommandError::from_static("ERR T-Digest: key already exists");

    fn extension_type() -> &'static ExtensionType {
        &TYPE
    }
}

/// Returns an error with Redis's prefix for t-digest commands.
fn error(message: &str) -> CommandError {
    CommandError::new(format!("ERR T-Digest: {message}"))
}
