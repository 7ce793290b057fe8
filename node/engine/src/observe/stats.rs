//! What INFO counts.

use std::collections::BTreeMap;

use super::LatencyHistogram;
use crate::clock::Now;

/// Counters since the start or the last CONFIG RESETSTAT.
#[derive(Debug, Default)]
pub struct Stats {
    pub connections_received: u64,
    pub connections_rejected: u64,
    pub commands_processed: u64,
    /// The same for each database, as many as there are without another setting.
    pub commands_by_database: [u64; 16],
    pub bytes_in: u64,
    pub bytes_out: u64,
    /// Those of them that came from the primary, and that went to replicas.
    pub replication_bytes_in: u64,
    pub replication_bytes_out: u64,
    pub errors: u64,
    /// Commands of the primary that could not be run.
    pub commands_not_run: u64,
    /// System calls that received and that sent something.
    pub reads: u64,
    pub writes: u64,
    /// Batches of ready sockets that were served.
    pub batches: u64,
    pub batch_times: BatchTimes,
    /// Highest memory use seen, in bytes.
    pub memory_peak_bytes: u64,
    /// Microseconds in which shadow caches have followed the real one.
    pub advice_us: u64,
    /// By the commands' numbers in the registry.
    pub commands: Vec<CommandStats>,
    /// Error replies by code.
    pub errors_by_code: BTreeMap<Vec<u8>, u64>,
    pub rates: Rates,
    pub expiry: ExpiryStats,
    pub eviction: EvictionStats,
    pub clients_paused_for_output: u64,
    /// Closed because all clients together took too much memory.
    pub clients_evicted: u64,
    pub query_buffer_limit_disconnections: u64,
    pub output_buffer_limit_disconnections: u64,
    pub memcached: MemcachedStats,
}

/// What memcached counts and Redis does not: what became of requests.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemcachedStats {
    pub flushes: u64,
    pub deletes: Outcomes,
    pub incrs: Outcomes,
    pub decrs: Outcomes,
    pub touches: Outcomes,
    /// Those of them that got the value as well, which Redis counts as a read.
    pub got_touches: Outcomes,
    pub cas: Outcomes,
    /// The value had another number.
    pub cas_changed: u64,
    /// Requests that are counted as SET, as they may be replicated as one, and store no value of the client's.
    pub sets_without_value: u64,
    /// Questions of `me`.
    pub inspections: u64,
    /// Values that were too long.
    pub too_large: u64,
}

impl MemcachedStats {
    /// Count a request that gets a value and gives it another lifetime.
    #[inline]
    pub fn count_got_touch(&mut self, is_hit: bool) {
        self.touches.count(is_hit);
        self.got_touches.count(is_hit);
    }
}

/// How many requests found their key.
#[derive(Clone, Copy, Debug, Default)]
pub struct Outcomes {
    pub hits: u64,
    pub misses: u64,
}

impl Outcomes {
    /// Count a request.
    #[inline]
    pub fn count(&mut self, is_hit: bool) {
        *if is_hit { &mut self.hits } else { &mut self.misses } += 1;
    }
}

/// How long batches took, in microseconds, and how much was in them.
#[derive(Clone, Copy, Debug, Default)]
pub struct BatchTimes {
    pub sum_us: u64,
    pub max_us: u64,
    pub commands_max: u64,
    /// Commands that had been processed when the current batch began.
    commands_before: u64,
    /// Time that the timer's work took.
    pub ticks_us: u64,
}

impl BatchTimes {
    /// A batch begins, when so many commands have been processed.
    #[inline]
    pub fn begin(&mut self, commands: u64) {
        self.commands_before = commands;
    }

    /// It has taken so long.
    #[inline]
    pub fn end(&mut self, commands: u64, us: u64) {
        self.sum_us += us;
        self.max_us = self.max_us.max(us);
        self.commands_max = self.commands_max.max(commands.saturating_sub(self.commands_before));
    }
}

/// What was counted of one command.
#[derive(Clone, Debug, Default)]
pub struct CommandStats {
    pub calls: u64,
    /// Time in the command, in the clock's ticks.
    pub ticks: u64,
    /// Calls refused before the command ran.
    pub rejected: u64,
    /// Calls that ran and gave an error.
    pub failed: u64,
    /// How long the calls took, while `latency-tracking` is on.
    pub latency: Option<Box<LatencyHistogram>>,
}

/// What active expiry has cost and found.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExpiryStats {
    /// How often it stopped because its time was up.
    pub time_ran_out: u64,
    /// Time it has taken, in microseconds.
    pub used_us: u64,
}

/// For how long more memory has been in use than may be.
#[derive(Clone, Copy, Debug, Default)]
pub struct EvictionStats {
    past_us: u64,
    since_us: Option<u64>,
}

impl EvictionStats {
    /// Note whether the limit is exceeded.
    #[inline]
    pub fn note(&mut self, exceeded: bool, now: Now) {
        match (self.since_us, exceeded) {
            (None, true) => self.since_us = Some(now.monotonic_us),
            (Some(since_us), false) => {
                self.past_us += now.monotonic_us.saturating_sub(since_us);
                self.since_us = None;
            }
            (None, false) | (Some(_), true) => {}
        }
    }

    /// Milliseconds for which the limit has been exceeded without a break until now.
    pub fn exceeded_now_ms(&self, now: Now) -> u64 {
        self.since_us.map_or(0, |since_us| now.monotonic_us.saturating_sub(since_us) / 1_000)
    }

    /// Milliseconds for which it has been exceeded altogether.
    pub fn exceeded_ms(&self, now: Now) -> u64 {
        self.past_us / 1_000 + self.exceeded_now_ms(now)
    }
}

/// Microseconds between two samples of rates.
const RATE_SAMPLE_US: u64 = 100_000;

/// Size of the error table from which on only [`SERVER_ERROR_CODES`] get a new row.
const ERROR_CODES_MAX: usize = 128;
/// The codes of the server's own errors, which are always counted separately.
const SERVER_ERROR_CODES: &str = "ASK BUSY BUSYGROUP BUSYKEY CLIENT_ERROR CLUSTERDOWN CROSSSLOT DENIED ERR EXECABORT \
    INVALIDOBJ IOERR LOADING MASTERDOWN MISCONF MOVED NOACK NOAUTH NOGROUP NOMASTERLINK NOPERM NOPROTO NOQUORUM \
    NOREPLICAS NOSCRIPT NOTBUSY OOM READONLY REDIRECT SERVER_ERROR TRYAGAIN UNBLOCKED UNKILLABLE WRONGPASS WRONGTYPE";
const OTHER_ERRORS: &[u8] = b"ERRORSTATS_OVERFLOW";

/// Counters whose rates INFO shows: commands, bytes in and out, those of replication in and out, batches, their
/// microseconds.
const RATES: usize = 7;

/// Rates over the last sixteen samples.
#[derive(Debug, Default)]
pub struct Rates {
    samples: [[f64; RATES]; 16],
    next: usize,
    last: [u64; RATES],
    last_us: u64,
}

impl Rates {
    /// Take a sample of the counters, unless the last one was taken just before.
    pub fn sample(&mut self, counters: [u64; RATES], now_us: u64) {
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

    /// How many more of each a second.
    pub fn per_second(&self) -> [f64; RATES] {
        let mut sums = [0.0; RATES];
        for sample in &self.samples {
            for (sum, value) in sums.iter_mut().zip(sample) {
                *sum += value / self.samples.len() as f64;
            }
        }
        sums
    }
}

impl Stats {
    /// Counters for so many commands.
    pub fn new(commands_count: usize) -> Self {
        Self { commands: vec![CommandStats::default(); commands_count], ..Self::default() }
    }

    /// Count anew (CONFIG RESETSTAT); the highest memory use stays.
    pub fn reset(&mut self) {
        *self = Self { memory_peak_bytes: self.memory_peak_bytes, ..Self::new(self.commands.len()) };
    }

    /// The counters of a command.
    #[inline]
    pub fn command(&mut self, id: usize) -> &mut CommandStats {
        &mut self.commands[id]
    }

    /// Count an error reply. Once the table is full, new codes that scripts invent share one row.
    pub fn count_error(&mut self, code: &[u8]) {
        self.errors += 1;
        if let Some(count) = self.errors_by_code.get_mut(code) {
            *count += 1;
            return;
        }
        let has_row = self.errors_by_code.len() < ERROR_CODES_MAX
            || SERVER_ERROR_CODES.split(' ').any(|known| known.as_bytes() == code);
        let code = if has_row { code } else { OTHER_ERRORS };
        *self.errors_by_code.entry(code.to_vec()).or_default() += 1;
    }
}
