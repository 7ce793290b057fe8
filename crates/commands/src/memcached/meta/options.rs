//! Parses the flags of meta commands.

use pycluster_protocol::CommandError;
use pycluster_resp::{Args, parse_u64};

use crate::memcached::exptime::parse_exptime;

/// Maximum number of arguments in a request, including the key.
const ARGS_MAX: usize = 18;

const TOO_MANY_FLAGS_ERROR: CommandError =
    CommandError::from_static("CLIENT_ERROR options flags are too long");
const DUPLICATE_FLAG_ERROR: CommandError = CommandError::from_static("CLIENT_ERROR duplicate flag");
const UNKNOWN_FLAG_ERROR: CommandError = CommandError::from_static("CLIENT_ERROR invalid flag");
const BAD_TOKEN_ERROR: CommandError =
    CommandError::from_static("CLIENT_ERROR bad token in command line format");
const BAD_FORMAT_ERROR: CommandError = CommandError::from_static("CLIENT_ERROR bad command line format");
const INVALID_INITIAL_VALUE_ERROR: CommandError =
    CommandError::from_static("CLIENT_ERROR invalid numeric initial value");
const INVALID_DELTA_ERROR: CommandError =
    CommandError::from_static("CLIENT_ERROR invalid numeric delta value");
/// The only error that memcached returns for an invalid flag of `md` or `ma`.
pub(super) const INVALID_OR_DUPLICATE_FLAG_ERROR: CommandError =
    CommandError::from_static("CLIENT_ERROR invalid or duplicate flag");
pub(super) const OPAQUE_TOO_LONG_ERROR: CommandError =
    CommandError::from_static("CLIENT_ERROR opaque token too long");

/// The parsed flags of a meta request. Flags that only add a response field are handled when the response is
/// written.
#[derive(Debug, Default)]
pub(super) struct Options {
    /// `N`: on a miss, create the item with this TTL.
    pub(crate) vivify: Option<i64>,
    /// `T`: set the TTL.
    pub ttl: Option<i64>,
    /// `R`: win the right to recompute the value if its remaining TTL is below this.
    pub(crate) recache: Option<i64>,
    /// `C`: compare with this CAS token.
    pub(crate) compare_cas: Option<u64>,
    /// `E`: the CAS token to assign to the new value.
    pub(crate) new_cas: Option<u64>,
    /// `F`: the client flags to store.
    pub(crate) client_flags: u32,
    /// `M`: the mode of `ms` or `ma`.
    pub mode: Option<u8>,
    /// `J`: the initial value of a counter created on a miss.
    pub(crate) initial: u64,
    /// `D`: the amount to add or subtract.
    pub delta: Option<u64>,
    /// `h` or `l`: return whether or when the item was last accessed.
    pub(crate) wants_access_info: bool,
    /// `c`: return the CAS token.
    pub(crate) wants_cas: bool,
    /// `b`: the key is base64-encoded.
    pub(crate) is_base64_key: bool,
    /// `v`: return the value.
    pub(crate) wants_value: bool,
    /// `q`: quiet mode, which suppresses the response in the common case.
    pub(crate) quiet: bool,
    /// `I`: mark the item as stale (`md`), or store it as stale if the CAS token is outdated (`ms`).
    pub stale: bool,
    /// `u`: do not count this request as an access.
    pub(crate) no_touch: bool,
    /// `x`: remove the value but keep the key.
    pub(crate) remove_value: bool,
}

impl Options {
    /// Parses the flags starting at index `first`.
    ///
    /// # Errors
    /// A flag is unknown or repeated, or its numeric argument is invalid.
    pub(super) fn parse(extra_args: Args<'_>, first: usize) -> Result<Self, CommandError> {
        if extra_args.len() > ARGS_MAX {
            return Err(TOO_MANY_FLAGS_ERROR);
        }
        let (mut options, mut seen) = (Self::default(), 0u128);
        for flag in extra_args.iter_from(first) {
            let Some((letter, value)) = flag.split_first() else { continue };
            if *letter >= 127 || seen >> letter & 1 == 1 {
                return Err(DUPLICATE_FLAG_ERROR);
            }
            seen |= 1 << letter;
            options.apply_flag(*letter, value)?;
        }
        Ok(options)
    }

    #[inline]
    fn apply_flag(&mut self, letter: u8, value: &[u8]) -> Result<(), CommandError> {
        let seconds = || parse_exptime(value).map(Some).ok_or(BAD_TOKEN_ERROR);
        let number = || parse_u64(value).map(Some).ok_or(BAD_TOKEN_ERROR);
        match letter {
            b'v' => self.wants_value = true,
            b'q' => self.quiet = true,
            b'b' => self.is_base64_key = true,
            b'O' | b'k' | b's' | b't' | b'f' | b'P' | b'L' => {}
            b'h' | b'l' => self.wants_access_info = true,
            b'c' => self.wants_cas = true,
            b'T' => self.ttl = seconds()?,
            b'N' => self.vivify = seconds()?,
            b'R' => self.recache = seconds()?,
            b'C' => self.compare_cas = number()?,
            b'E' => self.new_cas = number()?,
            b'F' => {
                let flags = parse_u64(value).and_then(|flags| u32::try_from(flags).ok());
                self.client_flags = flags.ok_or(BAD_FORMAT_ERROR)?;
            }
            b'M' => self.mode = Some(value.first().copied().unwrap_or_default()),
            b'J' => self.initial = parse_u64(value).ok_or(INVALID_INITIAL_VALUE_ERROR)?,
            b'D' => self.delta = Some(parse_u64(value).ok_or(INVALID_DELTA_ERROR)?),
            b'I' => self.stale = true,
            b'u' => self.no_touch = true,
            b'x' => self.remove_value = true,
            _ => return Err(UNKNOWN_FLAG_ERROR),
        }
        Ok(())
    }
}
