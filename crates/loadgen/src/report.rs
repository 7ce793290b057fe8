//! Records and summarizes the measurements of a run.

use std::collections::BTreeMap;

use hdrhistogram::Histogram;

use crate::clock::SECOND_NS;
use crate::connection::Task;
use crate::workload::OpKind;

/// Resolution of the latency histograms.
const LATENCY_NS_MIN: u64 = 100;
/// Longer latencies are clamped to this value.
const LATENCY_NS_MAX: u64 = 3_600 * SECOND_NS;
const SIGNIFICANT_DIGITS: u8 = 3;
/// Maximum number of distinct error kinds. Further kinds are counted as `other`.
const ERROR_KINDS_MAX: usize = 64;

/// A latency distribution in microseconds. All fields are 0 if `count` is 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LatencySummary {
    pub count: u64,
    pub min_us: f64,
    pub mean_us: f64,
    pub p50_us: f64,
    pub p90_us: f64,
    pub p99_us: f64,
    pub p999_us: f64,
    pub p9999_us: f64,
    pub max_us: f64,
}

/// The results of a run. Operations of the warm-up are excluded.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Report {
    /// Seconds from the end of the warm-up to the last reply.
    pub elapsed_s: f64,
    /// Operations that were scheduled, regardless of their outcome.
    pub ops: u64,
    /// Operations answered without an error.
    pub ops_done: u64,
    /// `ops_done` divided by `elapsed_s`.
    pub rate_per_s: f64,
    /// Reads that found their key.
    pub hits: u64,
    /// Reads that did not find their key.
    pub misses: u64,
    /// Failed operations by error prefix. `connection lost`, `unanswered` and `no owner` come from the load
    /// generator.
    pub errors: BTreeMap<String, u64>,
    /// Operations that were never sent, because no connection became available within the maximum lag.
    pub ops_shed: u64,
    /// True if the server fell so far behind that operations were shed. The latencies are then
    /// underestimated.
    pub saturated: bool,
    /// True if the caller stopped the run early.
    pub interrupted: bool,
    /// MOVED and ASK replies that were followed.
    pub redirects: u64,
    /// Number of slot table refreshes, excluding the initial fetch.
    pub refreshes: u64,
    /// Connections that were lost or refused.
    pub connections_lost: u64,
    /// Time from the scheduled time (open loop) or the send time (closed loop) to the reply.
    pub latency: LatencySummary,
    pub read_latency: LatencySummary,
    pub write_latency: LatencySummary,
    /// The load generator's own scheduling delay, for operations that found an available connection
    /// immediately.
    pub lateness: LatencySummary,
    /// CPU seconds of the load generator.
    pub cpu_s: f64,
    /// Number of servers that own slots.
    pub primaries: usize,
}

/// Collects measurements during a run.
pub(crate) struct Recorder {
    measure_from_ns: u64,
    last_reply_ns: u64,
    reads: Histogram<u64>,
    writes: Histogram<u64>,
    lateness: Histogram<u64>,
    report: Report,
}

impl Recorder {
    /// Creates a recorder that ignores operations due before `measure_from_ns` as warm-up.
    pub(crate) fn new(measure_from_ns: u64) -> Self {
        Self {
            measure_from_ns,
            last_reply_ns: measure_from_ns,
            reads: new_histogram(),
            writes: new_histogram(),
            lateness: new_histogram(),
            report: Report::default(),
        }
    }

    fn is_measured(&self, task: &Task) -> bool {
        task.due_ns >= self.measure_from_ns
    }

    pub(crate) fn record_scheduled(&mut self, task: &Task) {
        self.report.ops += u64::from(self.is_measured(task));
    }

    pub(crate) fn record_sent(&mut self, task: &Task, now_ns: u64) {
        if self.is_measured(task) {
            self.lateness.saturating_record(now_ns.saturating_sub(task.due_ns));
        }
    }

    pub(crate) fn record_success(&mut self, task: &Task, nil: bool, now_ns: u64) {
        if !self.is_measured(task) {
            return;
        }
        let latency_ns = now_ns.saturating_sub(task.due_ns);
        match task.op.kind {
            OpKind::Read => {
                self.reads.saturating_record(latency_ns);
                self.report.misses += u64::from(nil);
                self.report.hits += u64::from(!nil);
            }
            OpKind::Write => self.writes.saturating_record(latency_ns),
        }
        self.report.ops_done += 1;
        self.last_reply_ns = now_ns;
    }

    /// Records a failed operation. `error` is the reply's error prefix or a kind that the load generator
    /// defines.
    pub(crate) fn record_failure(&mut self, task: &Task, error: &str) {
        if !self.is_measured(task) {
            return;
        }
        let errors = &mut self.report.errors;
        if let Some(count) = errors.get_mut(error) {
            *count += 1;
        } else {
            let kind = if errors.len() < ERROR_KINDS_MAX { error } else { "other" };
            *errors.entry(kind.to_owned()).or_default() += 1;
        }
    }

    pub(crate) fn record_shed(&mut self, task: &Task) {
        self.report.ops_shed += u64::from(self.is_measured(task));
    }

    pub(crate) fn record_redirect(&mut self) {
        self.report.redirects += 1;
    }

    pub(crate) fn record_refresh(&mut self) {
        self.report.refreshes += 1;
    }

    pub(crate) fn record_disconnect(&mut self) {
        self.report.connections_lost += 1;
    }

    /// Builds the final report.
    pub(crate) fn finish(self, interrupted: bool, primaries: usize, cpu_ns: u64) -> Report {
        let elapsed_s = (self.last_reply_ns - self.measure_from_ns) as f64 / SECOND_NS as f64;
        let mut all = self.reads.clone();
        // Both come from `new_histogram` and have the same bounds, so the merge cannot fail.
        if all.add(&self.writes).is_err() {
            all.reset();
        }
        let rate_per_s = if elapsed_s > 0.0 { self.report.ops_done as f64 / elapsed_s } else { 0.0 };
        Report {
            elapsed_s,
            rate_per_s,
            saturated: self.report.ops_shed > 0,
            interrupted,
            latency: summarize(&all),
            read_latency: summarize(&self.reads),
            write_latency: summarize(&self.writes),
            lateness: summarize(&self.lateness),
            cpu_s: cpu_ns as f64 / SECOND_NS as f64,
            primaries,
            ..self.report
        }
    }
}

fn new_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(LATENCY_NS_MIN, LATENCY_NS_MAX, SIGNIFICANT_DIGITS)
        .expect("the bounds are constants that hdrhistogram accepts")
}

fn summarize(histogram: &Histogram<u64>) -> LatencySummary {
    if histogram.is_empty() {
        return LatencySummary::default();
    }
    let us = |ns: u64| ns as f64 / 1e3;
    LatencySummary {
        count: histogram.len(),
        min_us: us(histogram.min()),
        mean_us: histogram.mean() / 1e3,
        p50_us: us(histogram.value_at_quantile(0.5)),
        p90_us: us(histogram.value_at_quantile(0.9)),
        p99_us: us(histogram.value_at_quantile(0.99)),
        p999_us: us(histogram.value_at_quantile(0.999)),
        p9999_us: us(histogram.value_at_quantile(0.9999)),
        max_us: us(histogram.max()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::Op;

    fn task(kind: OpKind, due_ns: u64) -> Task {
        Task { op: Op { kind, key: 0 }, due_ns, client: 0, redirects: 0 }
    }

    #[test]
    fn latency_is_measured_from_the_scheduled_time_after_warmup() {
        let mut recorder = Recorder::new(1_000_000);
        for (due_ns, reply_ns) in [(999_999, 9_000_000), (1_000_000, 6_000_000), (2_000_000, 3_000_000)] {
            let task = task(OpKind::Read, due_ns);
            recorder.record_scheduled(&task);
            recorder.record_success(&task, false, reply_ns);
        }
        let report = recorder.finish(false, 1, 0);
        assert_eq!((report.ops, report.ops_done, report.hits), (2, 2, 2));
        assert!((report.latency.max_us - 5_000.0).abs() < 10.0, "{:?}", report.latency);
        assert!((report.latency.min_us - 1_000.0).abs() < 2.0, "{:?}", report.latency);
    }

    #[test]
    fn reads_and_writes_are_also_summarized_separately() {
        let mut recorder = Recorder::new(0);
        recorder.record_success(&task(OpKind::Read, 0), true, 1_000);
        recorder.record_success(&task(OpKind::Write, 0), false, 9_000);
        let report = recorder.finish(false, 1, 0);
        assert_eq!((report.latency.count, report.read_latency.count, report.write_latency.count), (2, 1, 1));
        assert_eq!((report.hits, report.misses), (0, 1));
    }

    #[test]
    fn number_of_error_kinds_is_bounded() {
        let mut recorder = Recorder::new(0);
        for number in 0..1_000 {
            recorder.record_failure(&task(OpKind::Read, 0), &format!("E{number}"));
        }
        let report = recorder.finish(false, 1, 0);
        assert_eq!(report.errors.len(), ERROR_KINDS_MAX + 1);
        assert_eq!(report.errors.values().sum::<u64>(), 1_000);
    }

    #[test]
    fn an_empty_run_reports_zeros() {
        let report = Recorder::new(5).finish(true, 1, 0);
        assert_eq!(report.latency, LatencySummary::default());
        assert_eq!((report.rate_per_s, report.interrupted), (0.0, true));
    }
}
