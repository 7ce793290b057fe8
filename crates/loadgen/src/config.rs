//! Configuration of a run: address, pacing, length, keys and values.

use std::fmt;
use std::time::Duration;

/// Maximum number of connections in a run.
pub(crate) const CONNECTIONS_MAX: u32 = 20_000;
/// Maximum pipeline depth of a closed-loop client.
pub(crate) const PIPELINE_MAX: u32 = 10_000;
/// Maximum rate, in operations per second.
pub(crate) const RATE_MAX: f64 = 10_000_000.0;
/// Maximum value size in bytes. Each connection buffers one complete reply.
pub(crate) const VALUE_BYTES_MAX: usize = 16 << 20;
/// Maximum key size in bytes.
pub(crate) const KEY_BYTES_MAX: usize = 64 << 10;
/// Prefix of every key, followed by a zero-padded decimal number. 16-byte keys match those of
/// redis-benchmark.
pub(crate) const KEY_PREFIX: &[u8] = b"key:";

/// Determines when operations are sent.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Pace {
    /// Open loop: a fixed total rate across all connections, in operations per second. Latency is measured
    /// from the scheduled time.
    Open { rate_per_s: f64 },
    /// Closed loop: each client sends `pipeline` operations once its previous batch is answered. Latency is
    /// measured from the send time.
    Closed { pipeline: u32 },
}

/// Length of the run, excluding the warm-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunLength {
    Ops(u64),
    Time(Duration),
}

/// Distribution from which keys are drawn.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum KeyDistribution {
    /// All keys are equally likely.
    Uniform,
    /// Key `n` is drawn with a probability proportional to `1 / (n + 1) ^ exponent`.
    Zipf { exponent: f64 },
    /// 0, 1, 2, ..., wrapping around. Used to fill a server with distinct keys.
    Sequential,
}

/// The wire protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// GET and SET.
    #[default]
    Redis,
    /// memcached's `get` and `set`.
    Memcached,
    /// memcached's meta commands `mg` and `ms`.
    MemcachedMeta,
}

/// Whether keys are routed by hash slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topology {
    /// Detect with CLUSTER SLOTS. An error reply or an empty slot table means a standalone server.
    Auto,
    /// Send all operations to the configured address.
    Single,
    /// Require a slot table from CLUSTER SLOTS.
    Cluster,
}

/// Settings of one run. [`Config::new`] provides the defaults and [`Config::check`] validates the ranges.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// Name or address of the server, or of any node of the cluster.
    pub host: String,
    pub port: u16,
    /// The encoded AUTH command that is sent first on every connection. Empty for no authentication.
    pub auth_command: Vec<u8>,
    pub topology: Topology,
    /// The memcached protocols require [`Topology::Single`] and no authentication.
    pub protocol: Protocol,
    /// Total number of connections, 1 to [`CONNECTIONS_MAX`]. In a cluster they are spread over the
    /// primaries, at least one each.
    pub connections: u32,
    pub pace: Pace,
    pub length: RunLength,
    /// How long to apply load before the measurement starts.
    pub warmup: Duration,
    /// Number of distinct keys, at least 1.
    pub key_count: u64,
    /// Size of every key in bytes. Must fit the prefix and the digits of the highest key number.
    pub key_size: usize,
    /// Size of a value in bytes, 0 to [`VALUE_BYTES_MAX`]. Values consist of random letters.
    pub value_size: usize,
    /// `reads` and `writes` set the read/write ratio. At least one must be nonzero.
    pub reads: u32,
    pub writes: u32,
    pub key_distribution: KeyDistribution,
    /// TTL of written keys in seconds, sent as `EX`.
    pub expire_s: Option<u32>,
    /// Busy-poll instead of sleeping. Accurate to about a microsecond, but uses a full core.
    pub spin: bool,
    /// Maximum time that an operation waits for an available connection before it is dropped and counted as
    /// shed.
    pub lag_max: Duration,
    /// Random seed. The same seed produces the same operations.
    pub seed: u64,
}

impl Config {
    /// Returns the defaults: a 10-second closed loop with 50 clients, 100-byte values and a 10:1 read/write
    /// ratio.
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self {
            host: host.into(),
            port,
            auth_command: Vec::new(),
            topology: Topology::Auto,
            protocol: Protocol::Redis,
            connections: 50,
            pace: Pace::Closed { pipeline: 1 },
            length: RunLength::Time(Duration::from_secs(10)),
            warmup: Duration::ZERO,
            key_count: 100_000,
            key_size: 16,
            value_size: 100,
            reads: 10,
            writes: 1,
            key_distribution: KeyDistribution::Uniform,
            expire_s: None,
            spin: false,
            lag_max: Duration::from_secs(1),
            seed: 1,
        }
    }

    /// Validates all settings.
    ///
    /// # Errors
    ///
    /// Returns the first setting that is out of range.
    pub fn check(&self) -> Result<(), ConfigError> {
        check_range("connections", u64::from(self.connections), 1, u64::from(CONNECTIONS_MAX))?;
        match self.pace {
            Pace::Open { rate_per_s } if !(rate_per_s > 0.0 && rate_per_s <= RATE_MAX) => {
                return Err(ConfigError::new("rate", format!("must be above 0 and at most {RATE_MAX}")));
            }
            Pace::Open { .. } => {}
            Pace::Closed { pipeline } => {
                check_range("pipeline", u64::from(pipeline), 1, u64::from(PIPELINE_MAX))?
            }
        }
        if matches!(self.length, RunLength::Ops(0) | RunLength::Time(Duration::ZERO)) {
            return Err(ConfigError::new("length", "must be above 0"));
        }
        if let RunLength::Time(time) = self.length {
            check_range("duration_s", time.as_secs(), 0, RUN_SECONDS_MAX)?;
        }
        check_range("warmup_s", self.warmup.as_secs(), 0, RUN_SECONDS_MAX)?;
        check_range("keys", self.key_count, 1, KEY_COUNT_MAX)?;
        let digits = (self.key_count - 1).checked_ilog10().map_or(1, |log| log as usize + 1);
        check_range(
            "key_size",
            self.key_size as u64,
            (KEY_PREFIX.len() + digits) as u64,
            KEY_BYTES_MAX as u64,
        )?;
        check_range("value_size", self.value_size as u64, 0, VALUE_BYTES_MAX as u64)?;
        if self.reads == 0 && self.writes == 0 {
            return Err(ConfigError::new("reads", "and writes must not both be 0"));
        }
        if let KeyDistribution::Zipf { exponent } = self.key_distribution
            && !(exponent > 0.0 && exponent <= 10.0)
        {
            return Err(ConfigError::new("zipf_exponent", "must be above 0 and at most 10"));
        }
        if self.expire_s == Some(0) {
            return Err(ConfigError::new("expire_s", "must be above 0"));
        }
        if self.protocol != Protocol::Redis
            && (self.topology != Topology::Single || !self.auth_command.is_empty())
        {
            return Err(ConfigError::new("protocol", "must be redis for a cluster or with authentication"));
        }
        check_range("lag_max_s", self.lag_max.as_secs(), 0, LAG_SECONDS_MAX)
    }
}

/// One day. Keeps sums of nanoseconds far from overflow.
const RUN_SECONDS_MAX: u64 = 86_400;
const LAG_SECONDS_MAX: u64 = 600;
/// Keeps key numbers exactly representable as `f64`, the type that the Zipf distribution produces.
const KEY_COUNT_MAX: u64 = 1 << 50;

fn check_range(name: &'static str, value: u64, min: u64, max: u64) -> Result<(), ConfigError> {
    if (min..=max).contains(&value) {
        return Ok(());
    }
    Err(ConfigError::new(name, format!("must be {min} to {max}, not {value}")))
}

/// A setting that is out of range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    /// Name of the setting in the Python binding.
    pub setting: &'static str,
    /// The constraint that was violated.
    pub rule: String,
}

impl ConfigError {
    fn new(setting: &'static str, rule: impl Into<String>) -> Self {
        Self { setting, rule: rule.into() }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.setting, self.rule)
    }
}

impl std::error::Error for ConfigError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_in_range() {
        assert_eq!(Config::new("localhost", 6379).check(), Ok(()));
    }

    #[test]
    fn key_size_must_fit_the_highest_key_number() {
        let mut config = Config::new("localhost", 6379);
        config.key_count = 1_000;
        config.key_size = 7;
        assert_eq!(config.check(), Ok(()));
        config.key_count = 1_001;
        assert_eq!(config.check().map_err(|error| error.setting), Err("key_size"));
    }

    #[test]
    fn non_finite_and_non_positive_rates_are_rejected() {
        for rate_per_s in [f64::NAN, f64::INFINITY, 0.0, -1.0] {
            let config = Config { pace: Pace::Open { rate_per_s }, ..Config::new("localhost", 6379) };
            assert_eq!(config.check().map_err(|error| error.setting), Err("rate"));
        }
    }

    #[test]
    fn zero_reads_and_zero_writes_are_rejected() {
        let config = Config { reads: 0, writes: 0, ..Config::new("localhost", 6379) };
        assert_eq!(config.check().map_err(|error| error.setting), Err("reads"));
    }
}
