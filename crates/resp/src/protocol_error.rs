//! Protocol errors, which close the connection. The messages match Redis's.

use std::borrow::Cow;

/// The reason why a connection's input cannot be parsed any further.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProtocolError(pub Cow<'static, [u8]>);

impl ProtocolError {
    pub(super) const fn from_static(text: &'static str) -> Self {
        Self(Cow::Borrowed(text.as_bytes()))
    }
}

pub(super) const INLINE_TOO_LONG_ERROR: ProtocolError =
    ProtocolError::from_static("Protocol error: too big inline request");
pub(super) const INVALID_CRLF_ERROR: ProtocolError =
    ProtocolError::from_static("Protocol error: invalid CRLF in request");
pub(super) const BULK_LENGTH_ERROR: ProtocolError =
    ProtocolError::from_static("Protocol error: invalid bulk length");
pub(super) const MULTIBULK_COUNT_TOO_LONG_ERROR: &str = "Protocol error: too big mbulk count string";
pub(super) const BULK_COUNT_TOO_LONG_ERROR: &str = "Protocol error: too big bulk count string";
