//! Adaptive request sampling: every request at low rates, and one in N at higher rates.

use crate::clock::Rng;

/// Target number of samples per second.
const SAMPLES_PER_S: f64 = 1_000.0;
/// If this many samples are taken between two rate updates, a burst has started and the sampling interval is
/// doubled.
const SAMPLES_AT_ONCE: u32 = 200;

/// Counts down requests to the next sample.
#[derive(Debug)]
pub struct Sampler {
    /// Requests until the next sample.
    countdown: i64,
    /// Mean interval between samples, in requests. This is also the weight of each sample.
    gap: u64,
    /// Sum of all intervals drawn so far. Subtracting `countdown` gives the number of requests seen.
    drawn: i64,
    samples: u32,
    rng: Rng,
    seen: i64,
    seen_us: u64,
}

impl Default for Sampler {
    fn default() -> Self {
        Self { countdown: 0, gap: 1, drawn: 0, samples: 0, rng: Rng::from_seed(1), seen: 0, seen_us: 0 }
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
        let stands_for = self.gap as f64;
        self.samples += 1;
        if self.samples >= SAMPLES_AT_ONCE {
            (self.samples, self.gap) = (0, 2 * self.gap);
        }
        // Randomize the interval so that periodic request patterns are not missed.
        let gap = 1 + self.rng.below(2 * self.gap - 1) as i64;
        self.countdown += gap;
        self.drawn += gap;
        Some((index, stands_for))
    }

    /// Adapts the sampling interval to the request rate. Call this several times per second.
    pub fn follow(&mut self, now_us: u64) {
        let (requests, elapsed_us) = (self.drawn - self.countdown, now_us.saturating_sub(self.seen_us));
        let per_s = (requests - self.seen) as f64 * 1e6 / elapsed_us.max(1) as f64;
        self.gap = (per_s / SAMPLES_PER_S).round().max(1.0) as u64;
        (self.samples, self.seen, self.seen_us) = (0, requests, now_us);
        // Cap the countdown. Otherwise, after the rate drops, the next sample could be minutes away.
        let too_far = (self.countdown - 2 * self.gap as i64).max(0);
        self.countdown -= too_far;
        self.drawn -= too_far;
    }

    /// Returns the number of requests that one sample currently represents.
    pub fn stands_for(&self) -> f64 {
        self.gap as f64
    }

    /// Returns a random number below `bound`.
    pub fn below(&mut self, bound: usize) -> usize {
        self.rng.below(bound as u64) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates one second of request batches. Returns the number of samples and their total weight.
    fn a_second_of(sampler: &mut Sampler, start_us: u64, batches: u64, requests: usize) -> (u64, f64) {
        let (mut samples, mut sum) = (0, 0.0);
        for tick in 0..10 {
            for _ in 0..batches / 10 {
                if sampler.is_due(requests) {
                    while let Some((index, stands_for)) = sampler.next(requests) {
                        assert!(index < requests);
                        (samples, sum) = (samples + 1, sum + stands_for);
                    }
                }
            }
            sampler.follow(start_us + (tick + 1) * 100_000);
        }
        (samples, sum)
    }

    #[test]
    fn sample_weights_sum_to_request_count_and_sample_rate_is_bounded() {
        let mut sampler = Sampler::default();
        assert_eq!(a_second_of(&mut sampler, 0, 100, 3), (300, 300.0));
        // The start of a burst is oversampled.
        let (samples, sum) = a_second_of(&mut sampler, 1_000_000, 100_000, 16);
        assert!(
            samples < 4_000 && (1.4e6..1.8e6).contains(&sum),
            "{samples} samples with total weight {sum}"
        );
        let (samples, sum) = a_second_of(&mut sampler, 2_000_000, 100_000, 16);
        assert!(
            (750..1_250).contains(&samples) && (1.4e6..1.8e6).contains(&sum),
            "{samples} samples with total weight {sum}"
        );
        a_second_of(&mut sampler, 3_000_000, 10, 1);
        assert_eq!(a_second_of(&mut sampler, 4_000_000, 50, 1), (50, 50.0));
    }
}
