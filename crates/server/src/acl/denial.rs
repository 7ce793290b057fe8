//! ACL denials and their error messages.

use pycluster_protocol::CommandSpec;
use pycluster_resp::Args;

use super::user::User;

/// The reason why a request is denied. If several selectors deny the request, the greatest variant is
/// reported.
///
/// Every variant except `Command` holds the index of the offending argument; 0 means the selected database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Denial {
    Database(usize),
    Command,
    Key(usize),
    Channel(usize),
}

impl Denial {
    /// Returns the index of the offending argument.
    fn arg_index(self) -> usize {
        match self {
            Self::Command => 0,
            Self::Database(index) | Self::Key(index) | Self::Channel(index) => index,
        }
    }

    /// Returns the `reason` field of ACL LOG.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Database(_) => "database",
            Self::Command => "command",
            Self::Key(_) => "key",
            Self::Channel(_) => "channel",
        }
    }

    /// Returns the name of the denied key, channel, database or command.
    pub(crate) fn object_name<'a>(self, spec: &CommandSpec, args: Args<'a>) -> &'a [u8] {
        match self {
            Self::Command | Self::Database(0) => spec.name.as_bytes(),
            Self::Database(_) | Self::Key(_) | Self::Channel(_) => args.get(self.arg_index()),
        }
    }

    /// Returns the error message for the client. It does not include key names.
    pub fn message(self, user: &User, spec: &CommandSpec) -> Vec<u8> {
        match self {
            Self::Database(_) => b"No permissions to access database".to_vec(),
            Self::Command => command_denied_message(user, spec),
            Self::Key(_) => b"No permissions to access a key".to_vec(),
            Self::Channel(_) => b"No permissions to access a channel".to_vec(),
        }
    }

    /// Returns the detailed error message, which names the denied object, for a client that checks another
    /// user's permissions.
    pub fn verbose_message(self, user: &User, spec: &CommandSpec, args: Args<'_>) -> Vec<u8> {
        let object = args.get(self.arg_index());
        let cannot = |what: &str, end: &str| {
            [
                b"User ",
                user.name(),
                b" has no permissions to access ",
                what.as_bytes(),
                object,
                end.as_bytes(),
            ]
            .concat()
        };
        match self {
            Self::Database(_) => cannot("database ", ""),
            Self::Command => command_denied_message(user, spec),
            Self::Key(_) => cannot("the '", "' key"),
            Self::Channel(_) => cannot("the '", "' channel"),
        }
    }

    /// Returns the reason that EXEC reports for a command that was allowed when queued but is now denied.
    pub(crate) fn exec_message(self) -> &'static str {
        match self {
            Self::Database(_) => "no permission",
            Self::Command => "no permission to execute the command or subcommand",
            Self::Key(_) => "no permission to touch the specified keys",
            Self::Channel(_) => "no permission to access one of the channels used as arguments",
        }
    }
}

fn command_denied_message(user: &User, spec: &CommandSpec) -> Vec<u8> {
    [b"User ", user.name(), b" has no permissions to run the '", spec.name.as_bytes(), b"' command"].concat()
}
