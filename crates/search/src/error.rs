//! The error type of this crate.

use std::borrow::Cow;
use std::fmt;

pub type Result<T> = std::result::Result<T, Error>;

/// The reason why a command failed. Its `Display` form is the text of the error reply, after `ERR`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The [`Budget`](crate::Budget) of the query ran out.
    Timeout,
    /// There is no index or alias with this name.
    NoSuchIndex(String),
    /// The request is malformed, unsupported or over a limit.
    Invalid(Cow<'static, str>),
}

impl Error {
    pub fn invalid(message: impl Into<Cow<'static, str>>) -> Self {
        Self::Invalid(message.into())
    }

    pub fn no_such_index(name: &[u8]) -> Self {
        Self::NoSuchIndex(excerpt(name))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Timeout => {
                out.write_str("Timeout limit was reached: narrow the query, or raise its TIMEOUT")
            }
            Self::NoSuchIndex(name) => write!(out, "{name}: no such index"),
            Self::Invalid(message) => out.write_str(message),
        }
    }
}

impl std::error::Error for Error {}

/// Returns the start of a client's argument as a single line of text, for an error message.
pub(crate) fn excerpt(bytes: &[u8]) -> String {
    const BYTES_MAX: usize = 128;
    String::from_utf8_lossy(&bytes[..bytes.len().min(BYTES_MAX)]).replace(char::is_control, " ")
}
