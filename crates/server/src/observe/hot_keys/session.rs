//! A HOTKEYS START session, which tracks CPU time and network bytes per key for a limited time.

use pycluster_hashing::Rng;
use pycluster_resp::slot::{SlotIndex, SlotSet};
use pycluster_system::clock::Now;

use super::top_k::TopK;
use crate::observe::process::{CpuScope, CpuTimes};

/// Counters allocated per reported key. More counters give more accurate counts.
const COUNTERS_PER_KEY: usize = 10;

/// The metrics to track.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Metrics {
    pub cpu: bool,
    pub net: bool,
}

/// The arguments of HOTKEYS START.
#[derive(Clone, Debug)]
pub struct HotKeysOptions {
    pub metrics: Metrics,
    /// Number of keys to report.
    pub count: usize,
    /// The session stops automatically after this long; 0 means never.
    pub duration_ms: u64,
    /// One in this many commands is sampled.
    pub sample_ratio: u64,
    /// The slots whose keys are tracked; `None` means all.
    pub slots: Option<SlotSet>,
}

/// Totals over all commands with keys, in microseconds or bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    pub all: f64,
    pub selected: f64,
    /// Total of the sampled commands in the selected slots.
    pub sampled: f64,
}

impl Totals {
    fn add(&mut self, amount: f64, is_selected: bool, is_sampled: bool) {
        self.all += amount;
        if is_selected {
            self.selected += amount;
        }
        if is_selected && is_sampled {
            self.sampled += amount;
        }
    }
}

/// The keys and cost of an executed command.
#[derive(Clone, Copy, Debug)]
pub struct ExecutedCommand<'a> {
    pub keys: &'a [&'a [u8]],
    /// The slot of the command's keys, if slots apply.
    pub slot: Option<SlotIndex>,
    pub(crate) duration_us: f64,
    /// Network bytes of the request and its reply.
    pub bytes: u64,
}

/// The statistics that HOTKEYS GET reports.
#[derive(Debug)]
pub struct HotKeysSession {
    pub options: HotKeysOptions,
    pub started: Now,
    cpu_before: CpuTimes,
    /// Duration of the session, once it has been stopped.
    stopped_after_ms: Option<u64>,
    pub time_us: Totals,
    pub bytes: Totals,
    /// Total bytes attributed to keys.
    pub bytes_of_keys: u64,
    by_time: TopK,
    by_bytes: TopK,
}

impl HotKeysSession {
    /// Starts a session.
    pub fn new(options: HotKeysOptions, now: Now) -> Self {
        let capacity = COUNTERS_PER_KEY * options.count;
        Self {
            options,
            started: now,
            cpu_before: CpuTimes::read(CpuScope::Process),
            stopped_after_ms: None,
            time_us: Totals::default(),
            bytes: Totals::default(),
            bytes_of_keys: 0,
            by_time: TopK::new(capacity),
            by_bytes: TopK::new(capacity),
        }
    }

    /// Whether the session is still running.
    pub fn is_active(&self, now: Now) -> bool {
        let limit_ms = self.options.duration_ms;
        self.stopped_after_ms.is_none() && (limit_ms == 0 || self.elapsed_ms(now) < limit_ms)
    }

    /// Stops the session. Returns false if it had already ended.
    pub fn stop(&mut self, now: Now) -> bool {
        let was_active = self.is_active(now);
        self.stopped_after_ms = Some(self.duration_ms(now));
        was_active
    }

    fn elapsed_ms(&self, now: Now) -> u64 {
        now.monotonic_us.saturating_sub(self.started.monotonic_us) / 1_000
    }

    /// Returns how long the session has been collecting data.
    pub fn duration_ms(&self, now: Now) -> u64 {
        let limit_ms = if self.options.duration_ms == 0 { u64::MAX } else { self.options.duration_ms };
        self.stopped_after_ms.unwrap_or_else(|| self.elapsed_ms(now).min(limit_ms))
    }

    /// Returns the CPU time that the process has used since the session started.
    pub fn cpu_times(&self) -> CpuTimes {
        let (now, before) = (CpuTimes::read(CpuScope::Process), self.cpu_before);
        CpuTimes { system_s: now.system_s - before.system_s, user_s: now.user_s - before.user_s }
    }

    /// Records a command, dividing its cost equally among its keys.
    pub(crate) fn record_command(&mut self, command: &ExecutedCommand<'_>, rng: &mut Rng) {
        let Some(keys) = u64::try_from(command.keys.len()).ok().filter(|keys| *keys > 0) else { return };
        let Metrics { cpu, net } = self.options.metrics;
        let is_selected = self
            .options
            .slots
            .as_ref()
            .is_none_or(|slots| command.slot.is_some_and(|slot| slots.contains(slot)));
        let is_sampled = rng.next_below(self.options.sample_ratio) == 0;
        self.time_us.add(command.duration_us, is_selected, is_sampled);
        self.bytes.add(command.bytes as f64, is_selected, is_sampled);
        if !is_selected || !is_sampled {
            return;
        }
        for key in command.keys {
            if cpu {
                self.by_time.add(0, key, command.duration_us / keys as f64, 0);
            }
            if net {
                self.by_bytes.add(0, key, (command.bytes / keys) as f64, 0);
                self.bytes_of_keys += command.bytes / keys;
            }
        }
    }

    /// Returns the keys with the highest CPU time in microseconds, in descending order.
    pub fn top_keys_by_cpu_time(&self) -> Vec<(&[u8], u64)> {
        self.top_keys(&self.by_time)
    }

    /// Returns the keys with the most network bytes, in descending order.
    pub fn top_keys_by_net_bytes(&self) -> Vec<(&[u8], u64)> {
        self.top_keys(&self.by_bytes)
    }

    fn top_keys<'a>(&self, summary: &'a TopK) -> Vec<(&'a [u8], u64)> {
        let mut found: Vec<_> = summary
            .estimates()
            .map(|estimate| (estimate.key.name.as_slice(), estimate.upper_bound as u64))
            .collect();
        found.retain(|(_, count)| *count > 0);
        found.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        found.truncate(self.options.count);
        found
    }
}
