//! The server names and versions that the engine reports for compatibility.

use std::fmt;

/// The default of `redis-version`: the newest Redis whose core commands are implemented. Clients choose
/// features by it.
pub const REDIS_VERSION: Version = Version([8, 6, 2]);
/// The `redis-ver` field of RDB files. As in Valkey, it is independent of the version reported to clients.
pub const RDB_REDIS_VERSION: &str = "7.2.4";
/// The Valkey version whose commands and settings are implemented.
pub const VALKEY_VERSION: Version = Version([9, 1, 0]);
/// The server name in HELLO. redis-py enables client-side caching only with this name and version 7.4 or
/// later.
pub const HELLO_SERVER_NAME: &str = "redis";
/// The memcached version whose protocol is implemented.
pub const MEMCACHED_VERSION: &str = "1.6.41";
/// The Redis modules whose commands are built in, with the version that clients detect features by.
pub const MODULES: [(&str, i64); 4] =
    [("ReJSON", 80_602), ("search", 80_602), ("bf", 80_602), ("vectorset", 1)];
/// The server name in INFO.
pub const SERVER_NAME: &str = "pycluster";

/// A version number: major, minor and patch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version([u8; 3]);

impl Version {
    /// Parses `MAJOR.MINOR.PATCH`, where each part is 0 to 255.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.').map(|part| part.parse().ok());
        let version = Self([parts.next()??, parts.next()??, parts.next()??]);
        parts.next().is_none().then_some(version)
    }

    /// Returns the numeric form that scripts compare: `7.2.4` is `0x070204`.
    pub fn number(self) -> u32 {
        let [major, minor, patch] = self.0;
        u32::from_be_bytes([0, major, minor, patch])
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.0;
        write!(f, "{major}.{minor}.{patch}")
    }
}
