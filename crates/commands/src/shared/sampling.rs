//! Random sampling of collection members.

use std::collections::HashSet;

use pycluster_hashing::Rng;
use pycluster_protocol::CommandError;

use crate::call::Call;

/// Maximum number of members that one command may sample with replacement. More would only exhaust memory.
const REPEATED_SAMPLES_MAX: u64 = 10_000_000;

/// Parses argument `index` as the number of members to sample. A negative count allows repeats.
///
/// # Errors
/// The argument is not an integer, or is `i64::MIN`, which cannot be negated.
pub(crate) fn parse_sample_count(call: &Call<'_>, index: usize) -> Result<i64, CommandError> {
    match call.parse_integer(index)? {
        i64::MIN => Err(CommandError::new(format!(
            "ERR value is out of range, value must between {} and {}",
            -i64::MAX,
            i64::MAX
        ))),
        count => Ok(count),
    }
}

/// Returns the number of members that a negative count requests.
///
/// # Errors
/// The count exceeds `REPEATED_SAMPLES_MAX`.
pub(crate) fn checked_sample_count(count: i64) -> Result<usize, CommandError> {
    let repeats = count.unsigned_abs();
    if repeats > REPEATED_SAMPLES_MAX { Err(CommandError::VALUE_OUT_OF_RANGE) } else { Ok(repeats as usize) }
}

/// Returns a uniform sample of `count` distinct numbers below `bound`, in increasing order. `count` must not
/// exceed `bound`.
///
/// Large samples use Algorithm S from Knuth, The Art of Computer Programming, volume 2. Small samples use
/// Bentley and Floyd, "Programming pearls: a sample of brilliance", 1987.
pub(crate) fn sample(rng: &mut Rng, bound: usize, count: usize) -> Vec<usize> {
    if count >= bound / 4 {
        let mut drawn = Vec::with_capacity(count);
        for number in 0..bound {
            let (left, wanted) = (bound - number, count - drawn.len());
            if (rng.next_below(left as u64) as usize) < wanted {
                drawn.push(number);
            }
        }
        return drawn;
    }
    let mut drawn = HashSet::with_capacity(count);
    for last in bound - count..bound {
        let number = rng.next_below(last as u64 + 1) as usize;
        if !drawn.insert(number) {
            drawn.insert(last);
        }
    }
    let mut drawn: Vec<usize> = drawn.into_iter().collect();
    drawn.sort_unstable();
    drawn
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_distinct_sorted_and_uniform() {
        let mut rng = Rng::from_seed(1);
        for (bound, count) in [(1, 0), (1, 1), (10, 2), (10, 5), (10, 10), (40, 3), (40, 30)] {
            let mut hits = vec![0u32; bound];
            for _ in 0..4_000 {
                let drawn = sample(&mut rng, bound, count);
                assert_eq!(drawn.len(), count);
                assert!(drawn.is_sorted_by(|one, next| one < next));
                drawn.iter().for_each(|number| hits[*number] += 1);
            }
            let expected = 4_000.0 * count as f64 / bound as f64;
            for hits in hits {
                assert!(
                    (f64::from(hits) - expected).abs() <= 6.0 * expected.sqrt() + 1.0,
                    "got {hits} hits, expected about {expected}"
                );
            }
        }
    }
}
