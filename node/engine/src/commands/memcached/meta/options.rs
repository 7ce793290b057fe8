//! What the words behind a key say.

use crate::command_table::CommandError;
use crate::commands::memcached::lifetime::parse_seconds;
use crate::resp::{Args, parse_u64};

/// Words of a request, its key included.
const WORDS_MAX: usize = 18;

const TOO_MANY: CommandError = CommandError::text("CLIENT_ERROR options flags are too long");
const DUPLICATE: CommandError = CommandError::text("CLIENT_ERROR duplicate flag");
const UNKNOWN: CommandError = CommandError::text("CLIENT_ERROR invalid flag");
const BAD_TOKEN: CommandError = CommandError::text("CLIENT_ERROR bad token in command line format");
const BAD_FORMAT: CommandError = CommandError::text("CLIENT_ERROR bad command line format");
const NO_INITIAL: CommandError = CommandError::text("CLIENT_ERROR invalid numeric initial value");
const NO_DELTA: CommandError = CommandError::text("CLIENT_ERROR invalid numeric delta value");
/// All that memcached says of a wrong flag of `md` and `ma`.
pub(super) const BAD_FLAG: CommandError = CommandError::text("CLIENT_ERROR invalid or duplicate flag");
pub(super) const OPAQUE_TOO_LONG: CommandError = CommandError::text("CLIENT_ERROR opaque token too long");

/// What a request wants, but for what is answered: that is told word by word.
#[derive(Debug, Default)]
pub(super) struct Options {
    /// `N`: make a value that lives so long, if there is none.
    pub vivify: Option<i64>,
    /// `T`: let it live so long from now on.
    pub ttl: Option<i64>,
    /// `R`: have the next value made when this one has no more left.
    pub recache: Option<i64>,
    /// `C`: only if the value has this number.
    pub number: Option<u64>,
    /// `E`: the number of the new value.
    pub new_number: Option<u64>,
    /// `F`
    pub client_flags: u32,
    /// `M`
    pub mode: Option<u8>,
    /// `J`
    pub initial: u64,
    /// `D`
    pub delta: Option<u64>,
    /// `h` or `l`: whether and when it was used before.
    pub asks_for_use: bool,
    /// `c`
    pub asks_for_number: bool,
    /// `b`
    pub is_in_base64: bool,
    /// `v`
    pub value: bool,
    /// `q`: what is usual is not answered.
    pub quiet: bool,
    /// `I`: let it be out of date, or store what may be.
    pub stale: bool,
    /// `u`: this is no use of the value.
    pub untouched: bool,
    /// `x`: remove the value and keep the key.
    pub without_value: bool,
}

impl Options {
    /// Read the words from `first` on.
    ///
    /// # Errors
    /// One is unknown, stands twice, or has no number where it should.
    pub fn parse(words: Args<'_>, first: usize) -> Result<Self, CommandError> {
        if words.len() > WORDS_MAX {
            return Err(TOO_MANY);
        }
        let (mut options, mut seen) = (Self::default(), 0u128);
        for word in words.iter_from(first) {
            let Some((letter, value)) = word.split_first() else { continue };
            if *letter >= 127 || seen >> letter & 1 == 1 {
                return Err(DUPLICATE);
            }
            seen |= 1 << letter;
            options.take(*letter, value)?;
        }
        Ok(options)
    }

    #[inline]
    fn take(&mut self, letter: u8, value: &[u8]) -> Result<(), CommandError> {
        let seconds = || parse_seconds(value).map(Some).ok_or(BAD_TOKEN);
        let number = || parse_u64(value).map(Some).ok_or(BAD_TOKEN);
        match letter {
            b'v' => self.value = true,
            b'q' => self.quiet = true,
            b'b' => self.is_in_base64 = true,
            b'O' | b'k' | b's' | b't' | b'f' | b'P' | b'L' => {}
            b'h' | b'l' => self.asks_for_use = true,
            b'c' => self.asks_for_number = true,
            b'T' => self.ttl = seconds()?,
            b'N' => self.vivify = seconds()?,
            b'R' => self.recache = seconds()?,
            b'C' => self.number = number()?,
            b'E' => self.new_number = number()?,
            b'F' => {
                let flags = parse_u64(value).and_then(|flags| u32::try_from(flags).ok());
                self.client_flags = flags.ok_or(BAD_FORMAT)?;
            }
            b'M' => self.mode = Some(value.first().copied().unwrap_or_default()),
            b'J' => self.initial = parse_u64(value).ok_or(NO_INITIAL)?,
            b'D' => self.delta = Some(parse_u64(value).ok_or(NO_DELTA)?),
            b'I' => self.stale = true,
            b'u' => self.untouched = true,
            b'x' => self.without_value = true,
            _ => return Err(UNKNOWN),
        }
        Ok(())
    }
}
