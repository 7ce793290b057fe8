//! Adaptive request sampling: every request at low rates, and one in N at higher rates.
//!
//! Unsampled requests cost one subtraction and one branch per batch. If a sampled request has many keys, a
//! few of them represent the rest.

use pycluster_hashing::Rng;

/// Target number of samples per second.
const SAMPLES_PER_S: f64 = 1_000.0;
/// If this many samples are taken between two rate updates, a burst has started and the sampling interval is
/// doubled.
const BURST_SAMPLES: u32 = 200;

/// Counts down requests to the next sample.
#[derive(Debug)]
pub struct Sampler {
    /// Requests until the next sample.
    countdown: i64,
    /// Mean interval between samples, in requests. This is also the weight of each sample.
    interval: u64,
    /// Sum of all intervals drawn so far. Subtracting `countdown` gives the number of requests seen.
    intervals_sum: i64,
    samples: u32,
    rng: Rng,
    requests_at_update: i64,
    last_update_us: u64,
}

impl Default for Sampler {
    fn default() -> Self {
        Self {
            countdown: 0,
            interval: 1,
            intervals_sum: 0,
            samples: 0,
            rng: Rng::from_seed(1),
            requests_at_update: 0,
            last_update_us: 0,
        }
    }
}

impl Sampler {
    /// Counts a batch of `requests` and returns whether it contains a sample. [`next`](Self::next) returns
    /// the sample's index.
    #[inline]
    pub fn is_due(&mut self, requests: usize) -> bool {
        self.countdown -= requests as i64;
        self.countdown < 0
    }

    /// Returns the index and weight of the next sample in the last batch of `requests`.
    pub fn next(&mut self, requests: usize) -> Option<(usize, f64)> {
        if self.countdown >= 0 {
            return None;
        }
        let index = (self.countdown + requests as i64).max(0) as usize;
        let weight = self.interval as f64;
        self.samples += 1;
        if self.samples >= BURST_SAMPLES {
            (self.samples, self.interval) = (0, 2 * self.interval);
        }
        // Randomize the interval so that periodic request patterns are not missed.
        let interval = 1 + self.rng.next_below(2 * self.interval - 1) as i64;
        self.countdown += interval;
        self.intervals_sum += interval;
        Some((index, weight))
    }

    /// Adapts the sampling interval to the request rate. Call this several times per second.
    pub fn update_rate(&mut self, now_us: u64) {
        let (requests, elapsed_us) =
            (self.intervals_sum - self.countdown, now_us.saturating_sub(self.last_update_us));
        let per_s = (requests - self.requests_at_update) as f64 * 1e6 / elapsed_us.max(1) as f64;
        self.interval = (per_s / SAMPLES_PER_S).round().max(1.0) as u64;
        (self.samples, self.requests_at_update, self.last_update_us) = (0, requests, now_us);
        // Cap the countdown. Otherwise, after the rate drops, the next sample could be minutes away.
        let excess = (self.countdown - 2 * self.interval as i64).max(0);
        self.countdown -= excess;
        self.intervals_sum -= excess;
    }

    /// Returns the number of requests that one sample currently represents.
    pub fn weight(&self) -> f64 {
        self.interval as f64
    }

    /// Returns a random number below `bound`.
    pub fn random_below(&mut self, bound: usize) -> usize {
        self.rng.next_below(bound as u64) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates one second of request batches. Returns the number of samples and their total weight.
    fn simulate_second(sampler: &mut Sampler, start_us: u64, batches: u64, requests: usize) -> (u64, f64) {
        let (mut samples, mut sum) = (0, 0.0);
        for tick in 0..10 {
            for _ in 0..batches / 10 {
                if sampler.is_due(requests) {
                    while let Some((index, weight)) = sampler.next(requests) {
                        assert!(index < requests);
                        (samples, sum) = (samples + 1, sum + weight);
                    }
                }
            }
            sampler.update_rate(start_us + (tick + 1) * 100_000);
        }
        (samples, sum)
    }

    #[test]
    fn sample_weights_sum_to_the_request_count() {
        let mut sampler = Sampler::default();
        assert_eq!(simulate_second(&mut sampler, 0, 100, 3), (300, 300.0));
        // The start of a burst is oversampled.
        let (samples, sum) = simulate_second(&mut sampler, 1_000_000, 100_000, 16);
        assert!(
            samples < 4_000 && (1.4e6..1.8e6).contains(&sum),
            "{samples} samples with total weight {sum}"
        );
        let (samples, sum) = simulate_second(&mut sampler, 2_000_000, 100_000, 16);
        assert!(
            (750..1_250).contains(&samples) && (1.4e6..1.8e6).contains(&sum),
            "{samples} samples with total weight {sum}"
        );
        simulate_second(&mut sampler, 3_000_000, 10, 1);
        assert_eq!(simulate_second(&mut sampler, 4_000_000, 50, 1), (50, 50.0));
    }
}
