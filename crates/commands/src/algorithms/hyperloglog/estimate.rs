//! Cardinality estimation from the register values.
//!
//! Uses Otmar Ertl's estimator from "New cardinality estimation algorithms for HyperLogLog sketches" (2017),
//! which needs neither a small-range correction nor bias tables. The order of the floating-point operations
//! affects the last digit.

use super::{HASH_BITS, REGISTER_COUNT, VALUE_MAX};

/// The number of registers with each value.
pub(super) type Histogram = [u32; VALUE_COUNT];
pub(super) const VALUE_COUNT: usize = VALUE_MAX as usize + 1;

/// 1 / (2 ln 2): the limit of the raw estimator's constant as the number of registers grows.
const ALPHA: f64 = 0.721_347_520_444_481_7;

const OVERFLOW_ESTIMATE: u64 = 1 << 63;

/// Estimates the cardinality from a histogram of register values.
pub(super) fn estimate(histogram: &Histogram) -> u64 {
    let registers = REGISTER_COUNT as f64;
    let fraction = |count: u32| f64::from(count) / registers;
    let saturated = HASH_BITS + 1;
    let mut sum = registers * tau((registers - f64::from(histogram[saturated])) / registers);
    for count in histogram[1..saturated].iter().rev() {
        sum = (sum + f64::from(*count)) * 0.5;
    }
    sum += registers * sigma(fraction(histogram[0]));
    let estimate = (ALPHA * registers * registers / sum).round();
    // If registers hold values that no hash can produce, the estimate is infinite. C converts infinity to
    // 2^63.
    if estimate < OVERFLOW_ESTIMATE as f64 { estimate as u64 } else { OVERFLOW_ESTIMATE }
}

/// Ertl's sigma function: the correction for registers that are still zero. `fraction` is the fraction of
/// such registers.
fn sigma(mut fraction: f64) -> f64 {
    if fraction == 1.0 {
        return f64::INFINITY;
    }
    let (mut factor, mut sum) = (1.0, fraction);
    loop {
        fraction *= fraction;
        let previous = sum;
        sum += fraction * factor;
        factor += factor;
        if sum == previous {
            return sum;
        }
    }
}

/// Ertl's tau function: the correction for saturated registers. `fraction` is the fraction that is not
/// saturated.
fn tau(mut fraction: f64) -> f64 {
    if fraction == 0.0 || fraction == 1.0 {
        return 0.0;
    }
    let (mut factor, mut sum) = (1.0, 1.0 - fraction);
    loop {
        fraction = fraction.sqrt();
        let previous = sum;
        factor *= 0.5;
        sum -= (1.0 - fraction) * (1.0 - fraction) * factor;
        if sum == previous {
            return sum / 3.0;
        }
    }
}
