//! The supported RDB versions, and descriptions of the unsupported types of other servers.

use super::opcode::VALKEY_VERSION;

/// The latest Redis RDB version whose types and opcodes are known (Redis 8.12).
const REDIS_VERSION_MAX: u32 = 17;
/// The latest known Valkey RDB version (Valkey 9.2).
const VALKEY_VERSION_MAX: u32 = 81;
/// The first Redis RDB version whose `DUMP` payloads may omit the checksum.
const NO_CHECKSUM_VERSION_MIN: u32 = 15;

/// The hint in error messages about an unknown version.
pub(crate) const SUPPORTED_VERSIONS_HINT: &str =
    "the latest supported versions are 17 (Redis 8.12) and 81 (Valkey 9.2)";

/// Returns true if all types and opcodes of this version are known.
pub(super) fn is_known(version: u32, valkey: bool) -> bool {
    if valkey {
        (u32::from(VALKEY_VERSION)..=VALKEY_VERSION_MAX).contains(&version)
    } else {
        (1..=REDIS_VERSION_MAX).contains(&version)
    }
}

/// Returns true if `version` is newer than every known version.
pub(crate) fn is_newer_than_known(version: u32, valkey: bool) -> bool {
    version > if valkey { VALKEY_VERSION_MAX } else { REDIS_VERSION_MAX }
}

/// Returns true if a payload of this version may have zeros instead of a checksum.
pub(crate) fn may_lack_checksum(version: u32, valkey: bool) -> bool {
    !valkey && version >= NO_CHECKSUM_VERSION_MIN
}

/// Describes a known but unsupported type, including the server release that introduced it.
pub(crate) fn describe_unsupported_type(type_code: u8, valkey: bool) -> Option<&'static str> {
    Some(match (type_code, valkey) {
        (23, true) => "a path hash, a type of Valkey 9.2,",
        (24, true) => "a set whose members expire, a type of Valkey 10,",
        (28, false) => "an array, a type of Redis 8.8,",
        (33, false) => "a roaring bitmap, a type of Redis 8.12,",
        (34 | 35, false) => "a set whose members expire, a type of Redis 8.12,",
        (36, false) => "a rate limiter, a type of Redis 8.12,",
        _ => return None,
    })
}
