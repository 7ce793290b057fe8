//! Errors for invalid ACL rules.

use std::fmt;

/// The reason why an ACL rule is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleError {
    /// The rule is unknown or contains forbidden characters.
    Syntax,
    UnknownCommand,
    /// A first-argument rule was given for a subcommand; only top-level commands support such a rule.
    FirstArgOfSubcommand,
    KeysAfterAllKeys,
    ChannelsAfterAllChannels,
    DatabaseOutOfRange,
    NoSuchPassword,
    InvalidHash,
}

impl fmt::Display for RuleError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Syntax => "Syntax error",
            Self::UnknownCommand => "Unknown command or category name in ACL",
            Self::FirstArgOfSubcommand => "Allowing first-arg of a subcommand is not supported",
            Self::KeysAfterAllKeys => {
                "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any \
                 effect. Try 'resetkeys' to start with an empty list of patterns"
            }
            Self::ChannelsAfterAllChannels => {
                "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any \
                 effect. Try 'resetchannels' to start with an empty list of channels"
            }
            Self::DatabaseOutOfRange => "The provided database ID is out of range",
            Self::NoSuchPassword => "The password you are trying to remove from the user does not exist",
            Self::InvalidHash => {
                "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
            }
        })
    }
}
