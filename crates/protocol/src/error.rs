//! Error replies of commands, worded as in Redis.

use std::borrow::Cow;

use pycluster_resp::truncate_at_nul;

/// Maximum number of bytes of a subcommand name that an error message quotes.
const QUOTED_BYTES_MAX: usize = 128;

/// An error reply: the error code, a space and the message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandError(Cow<'static, [u8]>);

macro_rules! errors {
    ($($name:ident = $text:literal;)*) => {
        impl CommandError {
            $(#[doc = $text] pub const $name: Self = Self(Cow::Borrowed($text.as_bytes()));)*
        }
    };
}

errors! {
    SYNTAX = "ERR syntax error";
    WRONG_TYPE = "WRONGTYPE Operation against a key holding the wrong kind of value";
    NOT_AN_INTEGER = "ERR value is not an integer or out of range";
    NOT_A_FLOAT = "ERR value is not a valid float";
    OVERFLOW = "ERR increment or decrement would overflow";
    NO_SUCH_KEY = "ERR no such key";
    VALUE_OUT_OF_RANGE = "ERR value is out of range";
    INDEX_OUT_OF_RANGE = "ERR index out of range";
    DB_INDEX_OUT_OF_RANGE = "ERR DB index is out of range";
    INVALID_DB_INDEX = "ERR invalid DB index";
    SAME_OBJECT = "ERR source and destination objects are the same";
    STRING_TOO_LONG = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
    INVALID_CURSOR = "ERR invalid cursor";
    OUT_OF_MEMORY = "OOM command not allowed when used memory > 'maxmemory'.";
    SAVE_FAILED = "MISCONF Valkey is configured to save RDB snapshots, but it's currently unable to persist to disk. \
                 Commands that may modify the data set are disabled, because this instance is configured to report \
                 errors during writes if RDB snapshotting fails (stop-writes-on-bgsave-error option). Please check the \
                 Valkey logs for details about the RDB error.";
    LOADING = "LOADING Valkey is loading the dataset in memory";
    INVALID_SLOT = "ERR Invalid or out of range slot";
    CROSS_SLOT = "CROSSSLOT Keys in request don't hash to the same slot";
    TRY_AGAIN = "TRYAGAIN Multiple keys request during rehashing of slot";
    NO_REPLICAS = "NOREPLICAS Not enough good replicas to write.";
    READ_ONLY = "READONLY You can't write against a read only replica.";
    MASTER_DOWN = "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.";
    NO_AUTH = "NOAUTH Authentication required.";
    WRONG_PASS = "WRONGPASS invalid username-password pair or user is disabled.";
    NO_PROTO = "NOPROTO unsupported protocol version";
}

impl CommandError {
    /// Creates an error from a static string that starts with the error code.
    pub const fn from_static(text: &'static str) -> Self {
        Self(Cow::Borrowed(text.as_bytes()))
    }

    /// Creates an error from a string built at run time that starts with the error code.
    pub fn new(text: impl Into<Vec<u8>>) -> Self {
        Self(Cow::Owned(text.into()))
    }

    /// Creates an error that quotes client input. The input is truncated at its first NUL, like a C string.
    pub fn with_quoted_input(before: &str, input: &[u8], after: &str) -> Self {
        Self::new([before.as_bytes(), truncate_at_nul(input), after.as_bytes()].concat())
    }

    /// Returns the error for a wrong number of arguments. `name` is spelled as in the command table.
    pub fn wrong_arity(name: &str) -> Self {
        Self::new(format!("ERR wrong number of arguments for '{name}' command"))
    }

    /// Returns the error for an unknown subcommand.
    #[cold]
    pub fn unknown_subcommand(container: &str, name: &[u8]) -> Self {
        let name = truncate_at_nul(name);
        let shown = &name[..name.len().min(QUOTED_BYTES_MAX)];
        Self::with_quoted_input(
            "ERR unknown subcommand '",
            shown,
            &format!("'. Try {} HELP.", container.to_ascii_uppercase()),
        )
    }

    /// Returns the error for a subcommand that is unknown or has the wrong number of arguments.
    pub fn unknown_subcommand_or_arity(container: &str, name: &[u8]) -> Self {
        let name = truncate_at_nul(name);
        let quoted = &name[..name.len().min(QUOTED_BYTES_MAX)];
        let text = "ERR unknown subcommand or wrong number of arguments for '".as_bytes();
        Self::new([text, quoted, format!("'. Try {container} HELP.").as_bytes()].concat())
    }

    /// Returns the error for an expiry time that is out of range or not positive.
    pub fn invalid_expire(name: &str) -> Self {
        Self::new(format!("ERR invalid expire time in '{name}' command"))
    }

    /// Wraps this error in `EXECABORT`, for when EXEC itself is rejected.
    pub fn into_execabort(&self) -> Self {
        let mut text = b"EXECABORT Transaction discarded because of: ".to_vec();
        text.extend_from_slice(self.0.strip_prefix(b"ERR ").unwrap_or(&self.0));
        Self::new(text)
    }

    /// Returns the full error text, including the code.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the error code, for INFO errorstats.
    pub fn code(&self) -> &[u8] {
        error_code(&self.0)
    }
}

/// Returns the code of an error, which is its first word. Falls back to `ERR` if that word is too long to be
/// a code.
pub fn error_code(text: &[u8]) -> &[u8] {
    const CODE_BYTES_MAX: usize = 30;
    let mut prefix = text.iter().take(CODE_BYTES_MAX + 1);
    // Line breaks are sent as spaces, so they also end the code.
    prefix.position(|byte| matches!(byte, b' ' | b'\r' | b'\n')).map_or(b"ERR", |end| &text[..end])
}
