//! memcached expiration times (`exptime`).

use pycluster_resp::parse_u64;
use pycluster_store::keyspace::NewExpiry;

use crate::call::Call;

/// Values up to 30 days are relative to now. Larger values are Unix times.
const RELATIVE_EXPTIME_MAX_S: i64 = 60 * 60 * 24 * 30;
/// The end of the year 9999. Later times are clamped to it.
const EXPTIME_MAX_S: i64 = 253_402_300_799;

/// Parses a signed expiration time. memcached truncates it to 32 bits, which puts times from 2038 on in the
/// past.
pub(super) fn parse_exptime(text: &[u8]) -> Option<i64> {
    let (sign, digits) = text.strip_prefix(b"-").map_or((1, text), |digits| (-1, digits));
    Some(sign * i64::try_from(parse_u64(digits)?).ok()?.min(EXPTIME_MAX_S))
}

/// Converts an expiration time to a deadline. 0 means no expiry, and a negative value means already expired.
pub(super) fn exptime_to_expiry(call: &Call<'_>, seconds: i64) -> NewExpiry {
    match seconds {
        0 => NewExpiry::None,
        seconds @ ..0 => NewExpiry::At(seconds.min(1)),
        seconds if seconds <= RELATIVE_EXPTIME_MAX_S => NewExpiry::At(call.now.unix_ms() + 1_000 * seconds),
        seconds => NewExpiry::At(1_000 * seconds),
    }
}
