//! Determines the meaning of the few replicated commands whose effect depends on the server that ran them.
//!
//! This release replicates no ambiguous JSON command. A command whose effect cannot be determined fails, so a
//! replica requests a full sync, whose snapshot identifies the primary, and an AOF is rejected.

/// The kind of server whose commands follow a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// `JSON.DEL` keeps an emptied root, and `JSON.MERGE` skips nested matches, as in release 0.4.0.
    #[default]
    Pycluster,
    /// `JSON.MERGE` patches nested matches.
    Redis7,
    /// `JSON.DEL` also deletes a key whose root it empties.
    Redis8,
    /// `CMS.INCRBY` also skips an increment that would overflow, and counters can have 8 or 16 bits.
    Redis8_12,
    Unknown,
    /// Like `Unknown`, and the original size of each count-min sketch's counters is unknown too.
    UnknownAfterRedis8_12,
}

/// The server that used an AOF last. It replayed all earlier commands, so its meaning applies to them too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AofOwner {
    /// This release, which has applied the dialect of the base.
    #[default]
    ThisRelease,
    EarlierRelease,
    OtherServer,
}

/// The names that snapshots record. They omit the default.
const NAMES: [(Dialect, &str); 5] = [
    (Dialect::Redis7, "redis-7"),
    (Dialect::Redis8, "redis-8"),
    (Dialect::Redis8_12, "redis-8.12"),
    (Dialect::Unknown, "unknown"),
    (Dialect::UnknownAfterRedis8_12, "unknown-after-redis-8.12"),
];

impl Dialect {
    /// Returns the dialect for the `redis-ver` field of a snapshot.
    pub(crate) fn from_redis_version(version: &[u8]) -> Self {
        // Valkey and pycluster always record this version.
        if version == b"7.2.4" {
            return Self::Pycluster;
        }
        let mut numbers = str::from_utf8(version).unwrap_or_default().split('.').map(str::parse::<u32>);
        match (numbers.next(), numbers.next()) {
            // The previews of Redis 8.12 have the versions 8.11.x.
            (Some(Ok(major)), Some(Ok(minor))) if (major, minor) >= (8, 11) => Self::Redis8_12,
            (Some(Ok(8)), _) => Self::Redis8,
            _ => Self::Redis7,
        }
    }

    pub(crate) fn from_name(name: &[u8]) -> Option<Self> {
        NAMES.iter().find(|(_, known)| known.as_bytes() == name).map(|(dialect, _)| *dialect)
    }

    pub(crate) fn name(self) -> Option<&'static str> {
        NAMES.iter().find(|(dialect, _)| *dialect == self).map(|(_, name)| *name)
    }

    pub fn is_known(self) -> bool {
        !matches!(self, Self::Unknown | Self::UnknownAfterRedis8_12)
    }

    /// Returns the dialect after another server may have taken over without a new snapshot.
    #[must_use]
    pub fn after_takeover(self) -> Self {
        match self {
            Self::Redis8_12 | Self::UnknownAfterRedis8_12 => Self::UnknownAfterRedis8_12,
            _ => Self::Unknown,
        }
    }

    /// Returns the dialect of the commands in an AOF whose base has this dialect.
    #[must_use]
    pub fn in_aof_of(self, owner: AofOwner) -> Self {
        match (owner, self) {
            // The AOF has no command that failed here, but it can have this node's own overflows.
            (AofOwner::ThisRelease, Self::Redis8_12) => Self::Redis8,
            (AofOwner::ThisRelease, Self::Redis7 | Self::Redis8)
            | (AofOwner::OtherServer, Self::Redis8 | Self::Redis8_12) => self,
            (AofOwner::ThisRelease | AofOwner::EarlierRelease, _) => Self::Pycluster,
            // Redis 8 may have continued the files of an earlier version or of another server.
            (AofOwner::OtherServer, _) => self.after_takeover(),
        }
    }
}
