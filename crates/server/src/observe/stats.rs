//! The counters reported by INFO.

use std::collections::BTreeMap;

use pycluster_system::clock::Now;

use super::LatencyHistogram;

/// Counters since startup or the last CONFIG RESETSTAT.
#[derive(Debug, Default)]
pub struct Stats {
    pub connections_received: u64,
    pub connections_rejected: u64,
    /// The monotonic time of the latest rejected connection.
    pub(crate) last_rejection_us: Option<u64>,
    pub(crate) last_oom_error: Option<OomError>,
    pub commands_processed: u64,
    /// Commands processed per database, for the 16 default databases.
    pub commands_by_database: [u64; 16],
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// The share of `bytes_in` received from the primary.
    pub replication_bytes_in: u64,
    /// The share of `bytes_out` sent to replicas.
    pub replication_bytes_out: u64,
    pub errors: u64,
    /// Messages of PUBLISH and SPUBLISH, including those in scripts and transactions.
    pub messages_published: u64,
    /// The total time of the background slices of value compression, and the longest slice.
    pub(crate) compression_us: u64,
    pub(crate) compression_slice_us_max: u64,
    /// Replicated commands that could not be executed.
    pub unapplied_commands: u64,
    /// Full syncs whose snapshot this node has received into a file.
    pub(crate) full_syncs_to_disk: u64,
    /// The time for which clients have waited for a snapshot's disk because memory was short.
    pub(crate) snapshot_waits_ms: u64,
    /// Number of system calls that received data.
    pub reads: u64,
    /// Number of system calls that sent data.
    pub writes: u64,
    /// Number of batches of ready sockets served.
    pub batches: u64,
    pub batch_times: BatchTimes,
    /// Peak memory usage in bytes.
    pub memory_peak_bytes: u64,
    /// Microseconds spent updating the eviction advisor's shadow caches.
    pub(crate) advisor_us: u64,
    /// Per-command statistics, indexed by command id.
    pub commands: Vec<CommandStats>,
    /// Error reply counts by error code.
    pub errors_by_code: BTreeMap<Vec<u8>, u64>,
    pub rates: Rates,
    pub expiry: ExpiryStats,
    pub eviction: EvictionStats,
    pub clients_paused_for_output: u64,
    /// Clients disconnected because the total client memory exceeded its limit.
    pub clients_evicted: u64,
    /// Keys that were evicted below `maxmemory`, because fragmentation made the process grow beyond it.
    pub(crate) keys_evicted_early: u64,
    pub query_buffer_limit_disconnections: u64,
    pub output_buffer_limit_disconnections: u64,
    pub memcached: MemcachedStats,
}

/// The node's state when it refused an application's command for lack of memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OomError {
    /// The monotonic time.
    pub(crate) at_us: u64,
    pub(crate) maxmemory: u64,
    pub(crate) keys_count: u64,
    /// `used_memory_dataset` at the following tick.
    pub(crate) dataset_bytes: Option<u64>,
}

/// Request outcomes that memcached counts and Redis does not.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemcachedStats {
    pub flushes: u64,
    pub deletes: HitCounts,
    pub incrs: HitCounts,
    pub decrs: HitCounts,
    pub touches: HitCounts,
    /// The touches that also returned the value (`gat`), which Redis counts as reads.
    pub get_and_touches: HitCounts,
    pub cas: HitCounts,
    /// CAS requests that failed because the token did not match.
    pub cas_mismatches: u64,
    /// Requests that store no client value, but are counted as SET because they may be replicated as SET.
    pub sets_without_value: u64,
    /// Meta debug (`me`) requests.
    pub meta_debugs: u64,
    /// Values rejected as too large.
    pub too_large: u64,
}

impl MemcachedStats {
    /// Counts a get-and-touch request.
    #[inline]
    pub fn count_get_and_touch(&mut self, is_hit: bool) {
        self.touches.count(is_hit);
        self.get_and_touches.count(is_hit);
    }
}

/// Hit and miss counters.
#[derive(Clone, Copy, Debug, Default)]
pub struct HitCounts {
    pub hits: u64,
    pub misses: u64,
}

impl HitCounts {
    /// Counts a hit or a miss.
    #[inline]
    pub fn count(&mut self, is_hit: bool) {
        *if is_hit { &mut self.hits } else { &mut self.misses } += 1;
    }
}

/// The duration, in microseconds, and size of batches.
#[derive(Clone, Copy, Debug, Default)]
pub struct BatchTimes {
    pub(crate) sum_us: u64,
    pub(crate) max_us: u64,
    pub(crate) commands_max: u64,
    /// The number of processed commands at the start of the current batch.
    commands_before: u64,
    /// When the current batch started, on the monotonic clock.
    pub(crate) started_us: u64,
    /// Time spent in periodic housekeeping.
    pub ticks_us: u64,
}

impl BatchTimes {
    /// Starts a batch. `commands` is the number of commands processed so far.
    #[inline]
    pub fn begin(&mut self, commands: u64, now_us: u64) {
        (self.commands_before, self.started_us) = (commands, now_us);
    }

    /// Ends a batch that took `us` microseconds.
    #[inline]
    pub fn end(&mut self, commands: u64, us: u64) {
        self.sum_us += us;
        self.max_us = self.max_us.max(us);
        self.commands_max = self.commands_max.max(commands.saturating_sub(self.commands_before));
    }
}

/// The statistics of one command.
#[derive(Clone, Debug, Default)]
pub struct CommandStats {
    pub calls: u64,
    /// Total execution time in clock ticks.
    pub ticks: u64,
    /// Calls rejected before execution.
    pub rejected: u64,
    /// Calls that were executed and returned an error.
    pub failed: u64,
    /// The latency histogram, kept while `latency-tracking` is on.
    pub latency: Option<Box<LatencyHistogram>>,
}

/// Statistics of active expiry.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExpiryStats {
    /// Number of cycles that hit their time limit.
    pub(crate) time_cap_reached: u64,
    /// Total time spent, in microseconds.
    pub(crate) used_us: u64,
}

/// Tracks how long memory usage has been above the limit.
#[derive(Clone, Copy, Debug, Default)]
pub struct EvictionStats {
    past_us: u64,
    since_us: Option<u64>,
}

impl EvictionStats {
    /// Records whether the limit is currently exceeded.
    #[inline]
    pub fn record(&mut self, exceeded: bool, now: Now) {
        match (self.since_us, exceeded) {
            (None, true) => self.since_us = Some(now.monotonic_us),
            (Some(since_us), false) => {
                self.past_us += now.monotonic_us.saturating_sub(since_us);
                self.since_us = None;
            }
            (None, false) | (Some(_), true) => {}
        }
    }

    /// Returns how long the limit has been continuously exceeded, in milliseconds.
    pub(crate) fn current_exceeded_ms(&self, now: Now) -> u64 {
        self.since_us.map_or(0, |since_us| now.monotonic_us.saturating_sub(since_us) / 1_000)
    }

    /// Returns the total time for which the limit has been exceeded, in milliseconds.
    pub(crate) fn total_exceeded_ms(&self, now: Now) -> u64 {
        self.past_us / 1_000 + self.current_exceeded_ms(now)
    }
}

/// Minimum interval between two rate samples.
const RATE_SAMPLE_US: u64 = 100_000;

/// Once the error table has this many rows, only [`SERVER_ERROR_CODES`] get a new row.
const ERROR_CODES_MAX: usize = 128;
/// The codes of the server's own errors, which are always counted separately.
const SERVER_ERROR_CODES: &str = "ASK BUSY BUSYGROUP BUSYKEY CLIENT_ERROR CLUSTERDOWN CROSSSLOT DENIED ERR EXECABORT \
    INVALIDOBJ IOERR LOADING MASTERDOWN MISCONF MOVED NOACK NOAUTH NOGROUP NOMASTERLINK NOPERM NOPROTO NOQUORUM \
    NOREPLICAS NOSCRIPT NOTBUSY OOM READONLY REDIRECT SERVER_ERROR TRYAGAIN UNBLOCKED UNKILLABLE WRONGPASS WRONGTYPE";
const OVERFLOW_ERROR_CODE: &[u8] = b"ERRORSTATS_OVERFLOW";

/// Number of counters whose rates INFO reports: commands, bytes in and out, replication bytes in and out,
/// batches and batch time.
const RATE_COUNT: usize = 7;

/// Rates averaged over the last 16 samples.
#[derive(Debug, Default)]
pub struct Rates {
    samples: [[f64; RATE_COUNT]; 16],
    next: usize,
    last: [u64; RATE_COUNT],
    last_us: u64,
}

impl Rates {
    /// Samples the counters, unless the previous sample is too recent.
    pub fn sample(&mut self, counters: [u64; RATE_COUNT], now_us: u64) {
        let elapsed_us = now_us.saturating_sub(self.last_us);
        if elapsed_us < RATE_SAMPLE_US {
            return;
        }
        for ((sample, count), last) in self.samples[self.next].iter_mut().zip(counters).zip(self.last) {
            *sample = count.saturating_sub(last) as f64 * 1e6 / elapsed_us as f64;
        }
        self.next = (self.next + 1) % self.samples.len();
        (self.last, self.last_us) = (counters, now_us);
    }

    /// Returns the per-second rate of each counter.
    pub fn per_second(&self) -> [f64; RATE_COUNT] {
        let mut sums = [0.0; RATE_COUNT];
        for sample in &self.samples {
            for (sum, value) in sums.iter_mut().zip(sample) {
                *sum += value / self.samples.len() as f64;
            }
        }
        sums
    }
}

impl Stats {
    /// Creates zeroed counters for `commands_count` commands.
    pub fn new(commands_count: usize) -> Self {
        Self { commands: vec![CommandStats::default(); commands_count], ..Self::default() }
    }

    /// Resets all counters except peak memory (CONFIG RESETSTAT).
    pub fn reset(&mut self) {
        *self = Self { memory_peak_bytes: self.memory_peak_bytes, ..Self::new(self.commands.len()) };
    }

    /// Returns the statistics of a command.
    #[inline]
    pub fn command(&mut self, id: usize) -> &mut CommandStats {
        &mut self.commands[id]
    }

    /// Counts an error reply. Once the table is full, new codes invented by scripts share one row.
    pub fn count_error(&mut self, code: &[u8]) {
        self.errors += 1;
        if let Some(count) = self.errors_by_code.get_mut(code) {
            *count += 1;
            return;
        }
        let has_row = self.errors_by_code.len() < ERROR_CODES_MAX
            || SERVER_ERROR_CODES.split(' ').any(|known| known.as_bytes() == code);
        let code = if has_row { code } else { OVERFLOW_ERROR_CODE };
        *self.errors_by_code.entry(code.to_vec()).or_default() += 1;
    }
}
