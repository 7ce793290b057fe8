//! Cardinality estimation from the register values.
//!
//! Uses Otmar Ertl's estimator from "New cardinality estimation algorithms for HyperLogLog sketches" (2017),
//! which needs neither a small-range correction nor bias tables. The order of the floating-point operations
//! affects the last digit.

use super::{HASH_BITS, REGISTERS, VALUE_MAX};

/// The number of registers with each value.
pub(super) type Histogram = [u32; VALUE_COUNT];
pub(super) const VALUE_COUNT: usize = VALUE_MAX as usize + 1;

/// 1 / (2 ln 2): the limit of the raw estimator's constant as the number of registers grows.
const ALPHA: f64 = 0.721_347_520_444_481_7;

const TOO_MANY: u64 = 1 << 63;

/// Estimates the cardinality from a histogram of register values.
pub(super) fn estimate(histogram: &Histogram) -> u64 {
    let registers = REGISTERS as f64;
    let share = |count: u32| f64::from(count) / registers;
    let full = HASH_BITS + 1;
    let mut sum = registers * tau((registers - f64::from(histogram[full])) / registers);
    for count in histogram[1..full].iter().rev() {
        sum = (sum + f64::from(*count)) * 0.5;
    }
    sum += registers * sigma(share(histogram[0]));
    let estimate = (ALPHA * registers * registers / sum).round();
    // Register values that no hash can produce make the estimate infinite, which C converts to 2^63.
    if estimate < TOO_MANY as f64 { estimate as u64 } else { TOO_MANY }
}

/// Ertl's sigma function: the correction for registers that are still zero. `share` is their fraction.
fn sigma(mut share: f64) -> f64 {
    if share == 1.0 {
        return f64::INFINITY;
    }
    let (mut factor, mut sum) = (1.0, share);
    loop {
        share *= share;
        let before = sum;
        sum += share * factor;
        factor += factor;
        if sum == before {
            return sum;
        }
    }
}

/// Ertl's tau function: the correction for saturated registers. `share` is the fraction that is not
/// saturated.
fn tau(mut share: f64) -> f64 {
    if share == 0.0 || share == 1.0 {
        return 0.0;
    }
    let (mut factor, mut sum) = (1.0, 1.0 - share);
    loop {
        share = share.sqrt();
        let before = sum;
        factor *= 0.5;
        sum -= (1.0 - share) * (1.0 - share) * factor;
        if sum == before {
            return sum / 3.0;
        }
    }
}
