//! The eviction policies (`maxmemory-policy`), named as in Redis.

use std::fmt;

/// Determines which keys are evicted when the memory limit is reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Policy {
    /// Evicts nothing: commands that need memory fail.
    #[default]
    NoEviction,
    AllKeysLru,
    AllKeysLfu,
    /// Evicts the least recently modified key. Reads do not count.
    AllKeysLrm,
    AllKeysRandom,
    /// S3-FIFO: new keys are on probation in a small queue. See [`super::s3fifo`].
    AllKeysS3Fifo,
    /// W-TinyLFU: evicts the least frequently used key outside a window of new keys. See [`super::tinylfu`].
    AllKeysWTinyLfu,
    VolatileLru,
    VolatileLfu,
    VolatileLrm,
    VolatileRandom,
    VolatileS3Fifo,
    VolatileWTinyLfu,
    /// Evicts the key with the shortest remaining TTL.
    VolatileTtl,
}

/// The metric that an entry's access bits record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AccessMetric {
    /// Time of the last access (LRU).
    #[default]
    LastAccess,
    /// Time of the last modification (LRM).
    LastModification,
    /// Access frequency (LFU).
    Frequency,
    /// Queue position and access count in that queue (S3-FIFO).
    S3Fifo,
    /// Access count and insertion stamp (W-TinyLFU).
    TinyLfu,
}

/// The order in which a policy evicts keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ranking {
    /// Longest idle time first.
    Idle,
    /// Least frequently used first.
    Frequency,
    /// Shortest remaining TTL first.
    TimeToLive,
    /// Random order.
    Random,
    /// Keys at the tails of the S3-FIFO queues first.
    S3Fifo,
    /// Least frequently used first, except for keys in the W-TinyLFU window.
    TinyLfu,
}

impl Policy {
    /// All policies. Redis's policies come first, in the order in which Redis's error message lists them.
    pub const ALL: [Policy; 14] = [
        Policy::VolatileLru,
        Policy::VolatileLfu,
        Policy::VolatileRandom,
        Policy::VolatileTtl,
        Policy::AllKeysLru,
        Policy::AllKeysLfu,
        Policy::AllKeysRandom,
        Policy::NoEviction,
        Policy::VolatileLrm,
        Policy::AllKeysLrm,
        Policy::VolatileS3Fifo,
        Policy::AllKeysS3Fifo,
        Policy::VolatileWTinyLfu,
        Policy::AllKeysWTinyLfu,
    ];

    /// The names of all policies.
    pub const NAMES: [&'static str; Policy::ALL.len()] = {
        let mut names = [""; Policy::ALL.len()];
        let mut index = 0;
        while index < names.len() {
            names[index] = Policy::ALL[index].name();
            index += 1;
        }
        names
    };

    /// Returns the policy with this name, ignoring case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|policy| policy.name().eq_ignore_ascii_case(name))
    }

    /// Returns the name used in `maxmemory-policy`.
    pub const fn name(self) -> &'static str {
        match self {
            Policy::NoEviction => "noeviction",
            Policy::AllKeysLru => "allkeys-lru",
            Policy::AllKeysLfu => "allkeys-lfu",
            Policy::AllKeysLrm => "allkeys-lrm",
            Policy::AllKeysRandom => "allkeys-random",
            Policy::AllKeysS3Fifo => "allkeys-s3fifo",
            Policy::AllKeysWTinyLfu => "allkeys-wtinylfu",
            Policy::VolatileLru => "volatile-lru",
            Policy::VolatileLfu => "volatile-lfu",
            Policy::VolatileLrm => "volatile-lrm",
            Policy::VolatileRandom => "volatile-random",
            Policy::VolatileS3Fifo => "volatile-s3fifo",
            Policy::VolatileWTinyLfu => "volatile-wtinylfu",
            Policy::VolatileTtl => "volatile-ttl",
        }
    }

    /// Whether only keys with a TTL are evicted.
    pub const fn is_volatile_only(self) -> bool {
        matches!(
            self,
            Policy::VolatileLru
                | Policy::VolatileLfu
                | Policy::VolatileLrm
                | Policy::VolatileRandom
                | Policy::VolatileS3Fifo
                | Policy::VolatileWTinyLfu
                | Policy::VolatileTtl
        )
    }

    /// Returns the metric that access bits record under this policy.
    pub const fn access_metric(self) -> AccessMetric {
        match self {
            Policy::AllKeysLfu | Policy::VolatileLfu => AccessMetric::Frequency,
            Policy::AllKeysLrm | Policy::VolatileLrm => AccessMetric::LastModification,
            Policy::AllKeysS3Fifo | Policy::VolatileS3Fifo => AccessMetric::S3Fifo,
            Policy::AllKeysWTinyLfu | Policy::VolatileWTinyLfu => AccessMetric::TinyLfu,
            _ => AccessMetric::LastAccess,
        }
    }

    /// Whether keys are ranked by the time of their last access or modification (LRU and LRM).
    pub const fn is_recency_based(self) -> bool {
        matches!(self.ranking(), Some(Ranking::Idle))
    }

    /// Whether access bits record frequency, so that OBJECT FREQ works and OBJECT IDLETIME does not.
    pub const fn tracks_frequency(self) -> bool {
        matches!(self.access_metric(), AccessMetric::Frequency | AccessMetric::S3Fifo | AccessMetric::TinyLfu)
    }

    /// Returns the order in which candidates are evicted, or `None` for `noeviction`.
    pub const fn ranking(self) -> Option<Ranking> {
        Some(match self {
            Policy::NoEviction => return None,
            Policy::AllKeysLru | Policy::VolatileLru | Policy::AllKeysLrm | Policy::VolatileLrm => {
                Ranking::Idle
            }
            Policy::AllKeysLfu | Policy::VolatileLfu => Ranking::Frequency,
            Policy::VolatileTtl => Ranking::TimeToLive,
            Policy::AllKeysRandom | Policy::VolatileRandom => Ranking::Random,
            Policy::AllKeysS3Fifo | Policy::VolatileS3Fifo => Ranking::S3Fifo,
            Policy::AllKeysWTinyLfu | Policy::VolatileWTinyLfu => Ranking::TinyLfu,
        })
    }
}

impl fmt::Display for Policy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policy_lookup_by_name_is_case_insensitive() {
        for policy in Policy::ALL {
            assert_eq!(Policy::from_name(policy.name()), Some(policy));
            assert_eq!(Policy::from_name(&policy.to_string().to_uppercase()), Some(policy));
            assert_eq!(policy.is_volatile_only(), policy.name().starts_with("volatile"));
        }
        assert_eq!(Policy::from_name("lru"), None);
    }
}
