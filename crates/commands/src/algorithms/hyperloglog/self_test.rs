//! The PFSELFTEST check: counts a known number of elements to verify the build and the machine.

use super::{Encoding, Registers, add, count, empty, encoding, make_dense, unpack_registers};

const ELEMENT_COUNT: u32 = 100_000;
/// The relative standard error of an estimate: 1.04 divided by the square root of the number of registers.
const STANDARD_ERROR: f64 = 0.008_125;
/// The tolerance, in standard errors. A larger deviation occurs by chance about once in 100 million.
const STANDARD_ERRORS_MAX: f64 = 6.0;

/// Adds 100,000 elements in both encodings and checks the registers and the estimates.
///
/// # Errors
/// Returns a description of the failed check.
pub(crate) fn self_test() -> Result<(), String> {
    let (mut sparse, mut dense) = (empty(), empty());
    make_dense(&mut dense).map_err(|_| "an empty HyperLogLog is corrupt".to_owned())?;
    for number in 1..=ELEMENT_COUNT {
        let element = number.to_le_bytes();
        let raised = [&mut sparse, &mut dense].map(|log| add(log, &element, 3_000));
        if raised[0].is_err() || raised[0] != raised[1] {
            return Err(format!("sparse and dense encodings disagree on element {number}"));
        }
        if number.is_power_of_two() || number == ELEMENT_COUNT {
            let unpack =
                |log: &[u8]| unpack_registers(log).ok().map(|registers: Box<Registers>| registers.to_vec());
            if unpack(&sparse) != unpack(&dense) {
                return Err(format!(
                    "sparse and dense encodings hold different registers after {number} elements"
                ));
            }
            let counted = count(&dense).map_err(|_| "the dense encoding is corrupt".to_owned())?;
            let allowed = (STANDARD_ERRORS_MAX * STANDARD_ERROR * f64::from(number)).ceil();
            if counted.abs_diff(number.into()) as f64 > allowed {
                return Err(format!(
                    "the estimate for {number} elements is {counted}, which is outside the error bound"
                ));
            }
        }
    }
    if (encoding(&sparse), encoding(&dense)) != (Some(Encoding::Dense), Some(Encoding::Dense)) {
        return Err("the sparse encoding was not converted to dense".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn self_test_passes() {
        assert_eq!(super::self_test(), Ok(()));
    }
}
