//! The random decay of a bucket that another item occupies.
//!
//! By definition, each occurrence of the new item is one trial, which decrements the count with probability
//! `decay` ^ count. An increment can stand for 100,000 trials, so they are not simulated one by one.

use pycluster_hashing::Rng;

/// Below this number, decrements are sampled individually.
const BATCH_MIN: f64 = 4.0;
/// The maximum change of the probability's logarithm within one batch of decrements.
const BATCH_LOG_CHANGE_MAX: f64 = 0.125;

/// The owner and the count of the bucket after the trials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Kept {
        count: u32,
    },
    /// The new item counts the trial that emptied the bucket and all later ones.
    TakenOver {
        count: u32,
    },
}

/// Runs `trials` trials against a bucket whose `count` is positive.
pub(super) fn apply(mut count: u32, mut trials: u32, decay: f64, rng: &mut Rng) -> Outcome {
    while trials > 0 {
        let (decrements, used) = next_step(count, trials, decay, rng);
        if used > f64::from(trials) {
            break;
        }
        trials -= used as u32;
        count -= decrements;
        if count == 0 {
            return Outcome::TakenOver { count: trials + 1 };
        }
    }
    Outcome::Kept { count }
}

/// Returns a number of decrements from 1 to `count`, and the number of trials that they take.
fn next_step(count: u32, trials: u32, decay: f64, rng: &mut Rng) -> (u32, f64) {
    let probability = libm::pow(decay, count.into());
    // With a decay near 1, many decrements have almost the same probability. Such a batch takes its expected
    // number of trials. It is limited to half of the trials, so the last decrements are always sampled.
    let affordable = (f64::from(trials) * probability / 2.0).min(count.into());
    if affordable >= BATCH_MIN {
        let batch = affordable.min(BATCH_LOG_CHANGE_MAX / libm::log(decay).abs()).floor();
        if batch >= BATCH_MIN {
            let middle_probability = libm::pow(decay, f64::from(count) - (batch - 1.0) / 2.0);
            return (batch as u32, (batch / middle_probability + rng.next_fraction()).floor());
        }
    }
    // The number of trials up to the next success has a geometric distribution.
    let fraction = rng.next_fraction();
    if fraction < probability {
        (1, 1.0)
    } else if trials == 1 || probability == 0.0 {
        (1, f64::INFINITY)
    } else {
        (1, (libm::log1p(-fraction) / libm::log1p(-probability)).ceil())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn simulate_each_trial(mut count: u32, trials: u32, decay: f64, rng: &mut Rng) -> Outcome {
        let mut probability = decay.powf(count.into());
        for remaining in (1..=trials).rev() {
            if rng.next_fraction() < probability {
                (count, probability) = (count - 1, probability / decay);
                if count == 0 {
                    return Outcome::TakenOver { count: remaining };
                }
            }
        }
        Outcome::Kept { count }
    }

    #[test]
    fn mean_outcome_matches_the_simulation_of_each_trial() {
        const RUNS: u32 = 1_000;
        let cases =
            [(3, 1, 0.9), (2, 6, 0.5), (30, 40, 0.9), (30, 400, 0.9), (300, 900, 0.99), (500, 2_000, 0.999)];
        for (count, trials, decay) in cases {
            let moments = |run: fn(u32, u32, f64, &mut Rng) -> Outcome, seed| {
                let mut rng = Rng::from_seed(seed);
                let samples = (0..RUNS).map(|_| match run(count, trials, decay, &mut rng) {
                    Outcome::Kept { count } => -f64::from(count),
                    Outcome::TakenOver { count } => f64::from(count),
                });
                let (sum, squares) = samples.fold((0.0, 0.0), |(sum, squares), x| (sum + x, squares + x * x));
                let mean = sum / f64::from(RUNS);
                (mean, squares / f64::from(RUNS) - mean * mean)
            };
            let ((mean, _), (expected, variance)) = (moments(apply, 1), moments(simulate_each_trial, 2));
            let standard_error = (2.0 * variance / f64::from(RUNS)).sqrt();
            assert!((mean - expected).abs() < 4.0 * standard_error, "{mean}, {expected} for {count} {decay}");
        }
    }

    #[test]
    fn decay_of_one_subtracts_exactly() {
        let apply = |count, trials| apply(count, trials, 1.0, &mut Rng::from_seed(0));
        assert_eq!(apply(u32::MAX, 100_000), Outcome::Kept { count: u32::MAX - 100_000 });
        assert_eq!(apply(700, 700), Outcome::TakenOver { count: 1 });
        assert_eq!(apply(700, 100_000), Outcome::TakenOver { count: 99_301 });
    }

    #[test]
    fn largest_increment_takes_few_steps_for_any_decay() {
        for decay in [1e-300, 0.5, 0.9, 0.97, 0.99, 0.9999, 0.999_999, 1.0] {
            for count in (0..32).map(|shift| u32::MAX >> shift) {
                // Each step draws one number, so the generator's state reveals the number of steps.
                let (mut rng, mut replay) = (Rng::from_seed(0), Rng::from_seed(0));
                apply(count, 100_000, decay, &mut rng);
                let has_caught_up = |_| {
                    replay.next_u64();
                    replay == rng
                };
                assert!((0..500).any(has_caught_up), "{count} {decay}");
            }
        }
    }
}
