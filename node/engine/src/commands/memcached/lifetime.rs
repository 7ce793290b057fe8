//! How long a value lives, as memcached's clients say it.

use crate::commands::call::Call;
use crate::keyspace::NewExpiry;
use crate::resp::parse_u64;

/// Up to so many seconds are counted from now; more are a Unix time.
const RELATIVE_S_MAX: i64 = 60 * 60 * 24 * 30;
/// The end of the year 9999: later times are taken for that one.
const SECONDS_MAX: i64 = 253_402_300_799;

/// A number with a sign. Memcached keeps 32 bits of it, so that a time from 2038 on has been over for long.
pub(super) fn parse_seconds(word: &[u8]) -> Option<i64> {
    let (sign, digits) = word.strip_prefix(b"-").map_or((1, word), |digits| (-1, digits));
    Some(sign * i64::try_from(parse_u64(digits)?).ok()?.min(SECONDS_MAX))
}

/// The deadline of a value: never for 0, and a time that is over for what is negative.
pub(super) fn expiry(call: &Call<'_>, seconds: i64) -> NewExpiry {
    match seconds {
        0 => NewExpiry::None,
        seconds @ ..0 => NewExpiry::At(seconds.min(1)),
        seconds if seconds <= RELATIVE_S_MAX => NewExpiry::At(call.now.unix_ms() + 1_000 * seconds),
        seconds => NewExpiry::At(1_000 * seconds),
    }
}
