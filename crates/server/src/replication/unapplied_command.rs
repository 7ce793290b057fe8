//! Describes a command from a primary or an AOF that this node cannot apply.
//!
//! The command succeeded at its source, so skipping it would silently lose its changes.

use std::fmt;

use pycluster_protocol::{CommandError, Entry, for_each_key, unsupported_feature};
use pycluster_resp::Args;
use pycluster_store::keyspace::describe_database_limit;

/// Command names and keys are truncated to this many bytes in messages.
const SHOWN_BYTES_MAX: usize = 64;

/// A command that could not be applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnappliedCommand {
    /// The command name in upper case.
    pub name: String,
    /// The command's first key, or a best guess if the command is unknown.
    pub key: Option<String>,
    pub reason: String,
}

impl UnappliedCommand {
    /// Describes a command that failed with `error`. `entry` is its command table entry, if any, and
    /// `databases` is this node's number of databases.
    pub fn new(entry: Option<Entry>, args: Args<'_>, error: &CommandError, databases: usize) -> Self {
        let name = args.get(0);
        let mut key = (entry.is_none() && args.len() > 1).then_some(1);
        if let Some(entry) = entry {
            // If the keys can't be extracted, the message omits the key.
            let _ = for_each_key(entry.spec, args, |_, index| {
                key.get_or_insert(index);
            });
        }
        let is_known = entry.is_some();
        let reason = match unsupported_feature(name).filter(|_| !is_known) {
            Some(feature) => format!("pycluster has no {feature}"),
            None if !is_known => "there is no such command here".to_owned(),
            None if *error == CommandError::DB_INDEX_OUT_OF_RANGE => describe_database_limit(databases),
            None => String::from_utf8_lossy(error.as_bytes()).into_owned(),
        };
        Self {
            name: to_printable(name).to_uppercase(),
            key: key.map(|index| to_printable(args.get(index))),
            reason,
        }
    }
}

impl fmt::Display for UnappliedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, key, reason } = self;
        match key {
            Some(key) => write!(f, "{name} on key {key} can't be run: {reason}"),
            None => write!(f, "{name} can't be run: {reason}"),
        }
    }
}

fn to_printable(arg: &[u8]) -> String {
    let truncated = &arg[..arg.len().min(SHOWN_BYTES_MAX)];
    let dots = if truncated.len() < arg.len() { "..." } else { "" };
    format!("{}{dots}", truncated.escape_ascii())
}
