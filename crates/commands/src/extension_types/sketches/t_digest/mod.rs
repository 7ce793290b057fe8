//! The TDIGEST.* commands.

mod modify;
mod query;

use pycluster_protocol::CommandError;
use pycluster_sketch::t_digest::TDigest;
use pycluster_store::collections::extension::ExtensionType;
use pycluster_store::extension_types::t_digest::TYPE;

use super::storage::Sketch;
use crate::Command;

pub(in crate::extension_types) const TABLES: &[&[Command]] = &[modify::TABLE, query::TABLE];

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
