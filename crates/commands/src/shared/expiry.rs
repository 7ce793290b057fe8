//! Parses the expiry times in command arguments.

use pycluster_config::EventClass;
use pycluster_protocol::CommandError;
use pycluster_resp::Args;
use pycluster_store::keyspace::{HashedKey, NewExpiry};

use crate::call::Call;

/// The format of a time argument: its unit, and whether it is relative or absolute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeFormat {
    seconds: bool,
    relative: bool,
}

impl TimeFormat {
    /// Seconds from now: EX, EXPIRE.
    pub(crate) const SECONDS: Self = Self { seconds: true, relative: true };
    /// Milliseconds from now: PX, PEXPIRE.
    pub(crate) const MILLISECONDS: Self = Self { seconds: false, relative: true };
    /// Unix time in seconds: EXAT, EXPIREAT.
    pub(crate) const UNIX_SECONDS: Self = Self { seconds: true, relative: false };
    /// Unix time in milliseconds: PXAT, PEXPIREAT.
    pub(crate) const UNIX_MILLISECONDS: Self = Self { seconds: false, relative: false };

    /// Returns the format for one of the keywords EX, PX, EXAT and PXAT.
    pub(crate) fn from_keyword(keyword: &[u8]) -> Option<Self> {
        let forms: [(&[u8], Self); 4] = [
            (b"EX", Self::SECONDS),
            (b"PX", Self::MILLISECONDS),
            (b"EXAT", Self::UNIX_SECONDS),
            (b"PXAT", Self::UNIX_MILLISECONDS),
        ];
        forms.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(keyword)).map(|(_, format)| format)
    }

    /// Converts an absolute deadline to this format. Seconds are rounded to the nearest.
    pub(crate) fn convert_deadline(self, deadline_ms: i64, now_ms: i64) -> i64 {
        let time_ms = if self.relative { deadline_ms.saturating_sub(now_ms).max(0) } else { deadline_ms };
        if self.seconds { time_ms.saturating_add(500) / 1_000 } else { time_ms }
    }
}

/// Parses argument `index` as a deadline in Unix milliseconds. The value must be positive, as SET and similar
/// commands require.
///
/// # Errors
/// The argument is not an integer, is not positive, or overflows.
pub(crate) fn parse_positive_deadline(
    call: &Call<'_>,
    index: usize,
    format: TimeFormat,
) -> Result<i64, CommandError> {
    let value = call.parse_integer(index)?;
    to_deadline_ms(call, value, format)
        .filter(|_| value > 0)
        .ok_or_else(|| CommandError::invalid_expire(call.spec.name))
}

/// Parses argument `index` as a deadline in Unix milliseconds. It may be in the past but not negative, as the
/// hash field commands require.
///
/// # Errors
/// The argument is not an integer, is negative, or overflows.
pub(crate) fn parse_non_negative_deadline(
    call: &Call<'_>,
    index: usize,
    format: TimeFormat,
) -> Result<i64, CommandError> {
    let value = call.parse_integer(index)?;
    to_deadline_ms(call, value, format)
        .filter(|_| value >= 0)
        .ok_or_else(|| CommandError::invalid_expire(call.spec.name))
}

/// Parses argument `index` as a deadline in Unix milliseconds. Past and negative values are allowed, as in
/// EXPIRE.
///
/// # Errors
/// The argument is not an integer, or overflows.
pub(crate) fn parse_any_deadline(
    call: &Call<'_>,
    index: usize,
    format: TimeFormat,
) -> Result<i64, CommandError> {
    let value = call.parse_integer(index)?;
    to_deadline_ms(call, value, format).ok_or_else(|| CommandError::invalid_expire(call.spec.name))
}

fn to_deadline_ms(call: &Call<'_>, value: i64, format: TimeFormat) -> Option<i64> {
    let value_ms = if format.seconds { value.checked_mul(1_000)? } else { value };
    if format.relative { value_ms.checked_add(call.now.unix_ms()) } else { Some(value_ms) }
}

/// The expiry option of a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ExpiryOption {
    #[default]
    Unspecified,
    /// KEEPTTL
    Keep,
    /// PERSIST
    Persist,
    /// EX, PX, EXAT or PXAT, with the time in argument `index`.
    At { format: TimeFormat, index: usize },
}

impl ExpiryOption {
    /// Returns the expiry for a value that is stored with this option.
    ///
    /// # Errors
    /// See [`parse_positive_deadline`].
    pub(crate) fn for_new_value(self, call: &Call<'_>) -> Result<NewExpiry, CommandError> {
        match self {
            Self::Unspecified | Self::Persist => Ok(NewExpiry::None),
            Self::Keep => Ok(NewExpiry::Keep),
            Self::At { format, index } => parse_positive_deadline(call, index, format).map(NewExpiry::At),
        }
    }

    /// Returns the PXAT keyword for the replicated command. If the client sent PXAT, its spelling is kept, as
    /// in Redis.
    pub(crate) fn replicated_keyword(self, args: Args<'_>) -> &[u8] {
        match self {
            Self::At { format: TimeFormat::UNIX_MILLISECONDS, index } => args.get(index - 1),
            _ => b"PXAT",
        }
    }
}

/// Removes a key whose newly set deadline is already in the past. The reply waits like that of DEL.
pub(crate) fn remove_as_expired(call: &mut Call<'_>, key: &HashedKey<'_>) {
    call.server.await_deletion(call.session);
    if call.keys.remove(key) {
        call.keys.keyspace.stats.expired += 1;
        call.record_change(EventClass::EXPIRED, "expired", key);
        let removal = call.server.expiry_delete_command();
        call.replicate(&[removal, key.bytes]);
    }
}
