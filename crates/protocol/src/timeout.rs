//! Timeout arguments of blocking commands.

use pycluster_resp::long_double::LongDouble;
use pycluster_resp::parse_i64;
use pycluster_system::clock::Now;

use crate::CommandError;

/// The timeout of a blocking command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeout {
    /// The deadline on the monotonic clock, in microseconds. `None` means no timeout.
    pub deadline_us: Option<u64>,
}

impl Timeout {
    /// Parses a timeout in seconds, which may be fractional. 0 means no timeout.
    ///
    /// # Errors
    /// Redis's errors for a value that is not a number, negative or out of range.
    pub fn from_seconds(text: &[u8], now: Now) -> Result<Self, CommandError> {
        const NOT_A_FLOAT_ERROR: CommandError =
            CommandError::from_static("ERR timeout is not a float or out of range");
        let seconds = LongDouble::parse(text).ok_or(NOT_A_FLOAT_ERROR)?;
        Self::new(seconds.ceil_product(1_000).ok_or(TIMEOUT_RANGE_ERROR)?, now)
    }

    /// Parses a timeout in milliseconds. 0 means no timeout.
    ///
    /// # Errors
    /// Redis's errors for a value that is not an integer, negative or out of range.
    pub fn from_milliseconds(text: &[u8], now: Now) -> Result<Self, CommandError> {
        const NOT_AN_INTEGER_ERROR: CommandError =
            CommandError::from_static("ERR timeout is not an integer or out of range");
        Self::new(parse_i64(text).ok_or(NOT_AN_INTEGER_ERROR)?, now)
    }

    fn new(milliseconds: i64, now: Now) -> Result<Self, CommandError> {
        if milliseconds < 0 {
            return Err(CommandError::from_static("ERR timeout is negative"));
        }
        if milliseconds.checked_add(now.unix_ms()).is_none() {
            return Err(TIMEOUT_RANGE_ERROR);
        }
        let deadline_us = now.monotonic_us.saturating_add(1_000u64.saturating_mul(milliseconds as u64));
        Ok(Self { deadline_us: (milliseconds > 0).then_some(deadline_us) })
    }
}

const TIMEOUT_RANGE_ERROR: CommandError = CommandError::from_static("ERR timeout is out of range");
