//! Path arguments, and the errors of the JSON commands.

use pycluster_json::{Path, PathError};
use pycluster_protocol::CommandError;
use pycluster_resp::Args;

pub(crate) const MISSING_KEY: CommandError =
    CommandError::from_static("ERR could not perform this operation on a key that doesn't exist");
pub(crate) const NOT_AT_ROOT: CommandError =
    CommandError::from_static("ERR new objects must be created at the root");
/// Maximum number of characters of a path that an error message quotes.
const QUOTED_CHARACTERS_MAX: usize = 128;

/// A parsed path with its original text.
pub(super) struct PathArg<'a> {
    pub path: Path,
    pub text: &'a str,
}

impl<'a> PathArg<'a> {
    #[inline]
    pub(super) fn parse(bytes: &'a [u8]) -> Result<Self, CommandError> {
        let text = match bytes {
            b"$" => "$",
            b"." => ".",
            _ => str::from_utf8(bytes).map_err(|error| PathError::Syntax {
                reason: "invalid UTF-8",
                offset: error.valid_up_to(),
            })?,
        };
        Ok(Self { path: Path::parse(text)?, text })
    }

    /// Parses the optional last argument, at `index`. The default is the legacy root.
    pub(crate) fn optional(args: Args<'a>, index: usize, command: &str) -> Result<Self, CommandError> {
        if args.len() > index + 1 {
            return Err(CommandError::wrong_arity(command));
        }
        Self::parse(if index < args.len() { args.get(index) } else { b"." })
    }

    pub(crate) fn is_legacy(&self) -> bool {
        self.path.is_legacy()
    }

    /// Returns the error for a legacy path that matches nothing.
    pub(super) fn missing(&self) -> CommandError {
        self.error("does not exist")
    }

    /// Returns the error for a legacy path that matches no value of the `expected` type, such as "an array".
    pub(crate) fn missing_or_not(&self, expected: &str) -> CommandError {
        self.error(&format!("does not exist or not {expected}"))
    }

    fn error(&self, problem: &str) -> CommandError {
        let prefix = match self.text.as_bytes() {
            _ if !self.is_legacy() => "",
            [b'.' | b'[', ..] => "$",
            _ => "$.",
        };
        let text = if self.text == "." { "" } else { self.text };
        CommandError::new(format!("ERR Path '{prefix}{text:.QUOTED_CHARACTERS_MAX$}' {problem}"))
    }
}

/// Returns the error for a value of the wrong JSON type.
pub(crate) fn wrong_kind(expected: &str, found: &str) -> CommandError {
    CommandError::new(format!("WRONGTYPE wrong type of path value - expected {expected} but found {found}"))
}
