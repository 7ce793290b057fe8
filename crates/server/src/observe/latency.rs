//! The latency monitor: records latency spikes by event type.

use std::collections::{BTreeMap, VecDeque};

/// Number of samples kept per event.
const SAMPLES_MAX: usize = 160;

/// A source of latency spikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LatencyEvent {
    ActiveDefragCycle,
    Command,
    CompressionCycle,
    EvictionCycle,
    ExpireCycle,
    /// A command that should always be fast.
    FastCommand,
}

impl LatencyEvent {
    /// Returns the event's name in Redis.
    pub fn name(self) -> &'static str {
        match self {
            Self::ActiveDefragCycle => "active-defrag-cycle",
            Self::Command => "command",
            Self::CompressionCycle => "compression-cycle",
            Self::EvictionCycle => "eviction-cycle",
            Self::ExpireCycle => "expire-cycle",
            Self::FastCommand => "fast-command",
        }
    }

    /// Returns the advice that LATENCY DOCTOR gives for this event.
    pub(crate) fn advice(self) -> &'static str {
        match self {
            Self::ActiveDefragCycle => "Lower active-defrag-cycle-us, or set activedefrag to no.",
            Self::Command => {
                "Commands on many or large keys (KEYS, SMEMBERS, SORT) block all other clients: use \
                     the SCAN family of commands, or smaller collections."
            }
            Self::CompressionCycle => {
                "Check whether the machine is overloaded, or set value-compression to no."
            }
            Self::EvictionCycle => {
                "Eviction cannot keep up: raise maxmemory, or spread the keys over more nodes."
            }
            Self::ExpireCycle => "Many keys expire at the same time: add jitter to their TTLs.",
            Self::FastCommand => {
                "Even fast commands were slow: check whether the machine is overloaded, is swapping, \
                     or loses CPU time to noisy neighbours."
            }
        }
    }
}

/// The highest latency within one second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LatencySample {
    pub unix_s: i64,
    pub ms: u64,
}

/// The samples and totals of one event.
#[derive(Clone, Debug, Default)]
pub struct LatencySeries {
    samples: VecDeque<LatencySample>,
    /// The all-time maximum.
    pub max_ms: u64,
    /// The sum of all spikes. `count` is their number.
    pub sum_ms: u64,
    pub count: u64,
}

impl LatencySeries {
    /// Iterates over the samples, oldest first. There is always at least one.
    pub fn samples(&self) -> impl DoubleEndedIterator<Item = LatencySample> + ExactSizeIterator {
        self.samples.iter().copied()
    }

    fn add(&mut self, unix_s: i64, ms: u64) {
        self.max_ms = self.max_ms.max(ms);
        self.sum_ms += ms;
        self.count += 1;
        match self.samples.back_mut() {
            Some(last) if last.unix_s == unix_s => last.ms = last.ms.max(ms),
            _ => {
                self.samples.push_back(LatencySample { unix_s, ms });
                if self.samples.len() > SAMPLES_MAX {
                    self.samples.pop_front();
                }
            }
        }
    }
}

/// The latency samples of all events.
#[derive(Debug, Default)]
pub struct LatencyMonitor {
    series: BTreeMap<LatencyEvent, LatencySeries>,
}

impl LatencyMonitor {
    /// Records an event that took at least `threshold_ms` (`latency-monitor-threshold`). A threshold of 0
    /// disables the monitor.
    #[inline]
    pub fn record(&mut self, event: LatencyEvent, threshold_ms: i64, unix_s: i64, elapsed_us: u64) {
        let ms = elapsed_us / 1_000;
        if threshold_ms > 0 && ms >= threshold_ms as u64 {
            self.series.entry(event).or_default().add(unix_s, ms);
        }
    }

    /// Returns the series of an event, by case-insensitive name.
    pub fn series(&self, name: &[u8]) -> Option<&LatencySeries> {
        let named = |event: &LatencyEvent| event.name().as_bytes().eq_ignore_ascii_case(name);
        self.series.iter().find(|(event, _)| named(event)).map(|(_, series)| series)
    }

    /// Iterates over the events that have samples.
    pub fn all(&self) -> impl ExactSizeIterator<Item = (LatencyEvent, &LatencySeries)> {
        self.series.iter().map(|(event, series)| (*event, series))
    }

    /// Resets the named events, or all events if `names` is empty. Returns the number of series removed.
    pub fn reset(&mut self, names: &[&[u8]]) -> usize {
        let before = self.series.len();
        self.series.retain(|event, _| {
            let named = names.iter().any(|name| event.name().as_bytes().eq_ignore_ascii_case(name));
            !names.is_empty() && !named
        });
        before - self.series.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_history_keeps_one_sample_per_second_up_to_its_limit() {
        let mut monitor = LatencyMonitor::default();
        for second in 0..200 {
            for us in [5_000, 9_999, 7_000, 4_999] {
                monitor.record(LatencyEvent::Command, 5, second, us);
            }
        }
        let series = monitor.series(b"COMMAND").unwrap();
        assert_eq!(series.samples().len(), SAMPLES_MAX);
        assert_eq!(series.samples().next(), Some(LatencySample { unix_s: 40, ms: 9 }));
        assert_eq!((series.max_ms, series.sum_ms, series.count), (9, 200 * 21, 600));
        assert_eq!(monitor.reset(&[b"fast-command"]), 0);
        assert_eq!(monitor.reset(&[]), 1);
        monitor.record(LatencyEvent::Command, 0, 1, 1_000_000);
        assert_eq!(monitor.all().len(), 0);
    }
}
