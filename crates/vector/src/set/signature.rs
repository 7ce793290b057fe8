//! 512-bit signatures, with which a graph search skips most distant vectors without loading them.
//!
//! A search mostly waits for memory, and a signature fills one cache line. Its bits are the signs of a rotated
//! vector, so the share of differing bits estimates the angle between two vectors, whatever the data.
//!
//! Sources: Charikar, "Similarity Estimation Techniques from Rounding Algorithms" (2002), and for the rotation
//! Andoni et al., "Practical and Optimal LSH for Angular Distance" (2015).

use std::f64::consts::PI;

use crate::kernels::prefetch;
use crate::storage::Rows;

const BITS: usize = 512;
/// Shorter vectors are almost as cheap to load as their signatures.
pub(super) const SIGNATURE_DIMENSIONS_MIN: usize = 256;
/// The tolerated error of an estimate, in standard deviations.
const MARGIN: f64 = 1.0;
const ROTATION_ROUNDS: usize = 2;

#[derive(Clone, Copy, Default)]
#[repr(align(64))]
pub(super) struct Signature([u64; BITS / 64]);

impl Signature {
    /// The signature of a vector with these 8-bit components.
    pub(super) fn new(components: &[u8]) -> Self {
        let mut values: Vec<f32> = components.iter().map(|&byte| f32::from(byte as i8)).collect();
        values.resize(components.len().next_power_of_two().max(BITS), 0.0);
        let mut random_bits = 0x9e37_79b9_7f4a_7c15_u64;
        for _ in 0..ROTATION_ROUNDS {
            for block in values.as_chunks_mut::<32>().0 {
                // A linear congruential generator with Knuth's multiplier, whose high bits choose the signs.
                random_bits = random_bits.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                let signs = (random_bits >> 32) as u32;
                for (index, value) in block.iter_mut().enumerate() {
                    *value = f32::from_bits(value.to_bits() ^ (u32::from(signs & (1 << index) != 0) << 31));
                }
            }
            values = hadamard_transform(values);
        }
        let word = |values: &[f32]| values.iter().fold(0, |word, value| word << 1 | u64::from(*value > 0.0));
        Self(std::array::from_fn(|index| word(&values[64 * index..][..64])))
    }

    /// Remove the positions whose vectors are unlikely to be within the cosine distance `bound` of this one.
    #[inline]
    pub(super) fn discard_distant(&self, signatures: &Rows<Self>, positions: &mut Vec<u32>, bound: f64) {
        // This instruction saves 8 % of the time of a query on 30,000 x 384 vectors.
        #[cfg(target_arch = "x86_64")]
        if is_x86_feature_detected!("popcnt") {
            // SAFETY: the CPU supports the one feature that the function enables.
            return unsafe { self.retain_with_popcnt(signatures, positions, difference_max(bound)) };
        }
        self.retain(signatures, positions, difference_max(bound));
    }

    #[cfg(target_arch = "x86_64")]
    #[target_feature(enable = "popcnt")]
    fn retain_with_popcnt(&self, signatures: &Rows<Self>, positions: &mut Vec<u32>, difference_max: u32) {
        self.retain(signatures, positions, difference_max);
    }

    /// Keep the positions whose signatures differ from this one in at most `difference_max` bits.
    #[inline(always)]
    fn retain(&self, signatures: &Rows<Self>, positions: &mut Vec<u32>, difference_max: u32) {
        positions.iter().for_each(|&position| prefetch(signatures.get(position)));
        let mut count = 0;
        // This loop has no branch on the outcome, which is unpredictable.
        for index in 0..positions.len() {
            let words = self.0.iter().zip(&signatures.get(positions[index])[0].0);
            positions[count] = positions[index];
            count += usize::from(words.map(|(a, b)| (a ^ b).count_ones()).sum::<u32>() <= difference_max);
        }
        positions.truncate(count);
    }
}

/// The number of differing bits beyond which two vectors are unlikely to be within a cosine distance.
#[inline]
fn difference_max(distance: f64) -> u32 {
    // A series for `acos(1 - distance)`, which rounds alike on all platforms and is within 1 % up to 1.
    let angle = (2.0 * distance).sqrt() * (1.0 + distance / 12.0 + distance * distance / 36.0);
    let share = (angle / PI).min(1.0);
    let deviation = (BITS as f64 * share * (1.0 - share)).sqrt();
    (BITS as f64 * share + MARGIN * deviation) as u32 + 1
}

/// The unscaled Walsh-Hadamard transform, in the form whose passes all have the same, vectorizable shape.
fn hadamard_transform(mut values: Vec<f32>) -> Vec<f32> {
    let mut output = vec![0.0; values.len()];
    for _ in 0..values.len().ilog2() {
        let (low, high) = values.split_at(values.len() / 2);
        for (pair, (a, b)) in output.as_chunks_mut().0.iter_mut().zip(low.iter().zip(high)) {
            *pair = [a + b, a - b];
        }
        std::mem::swap(&mut values, &mut output);
    }
    values
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::Random;

    #[test]
    fn estimate_keeps_near_vectors_and_discards_distant_ones_for_any_distribution() {
        type Component = fn(usize, f64) -> f64;
        let distributions: [Component; 4] = [
            |_, number| 127.0 * number,
            |_, number| 127.0 * number.abs(),
            |index, number| if index < 6 { 127.0 * number } else { 0.0 },
            |index, number| if index % 64 == 0 { 127.0 * number } else { 3.0 * number },
        ];
        let mut random = Random::new(1);
        for (dimensions, component) in [256, 700].into_iter().flat_map(|it| distributions.map(|f| (it, f))) {
            let (mut kept_near, mut kept_distant) = (0, 0);
            for _ in 0..100 {
                let [a, b]: [Vec<i8>; 2] = std::array::from_fn(|_| {
                    let numbers = random.numbers(dimensions).into_iter().enumerate();
                    numbers.map(|(index, number)| component(index, number) as i8).collect()
                });
                let dot = |a: &[i8], b: &[i8]| -> f64 {
                    a.iter().zip(b).map(|(&x, &y)| f64::from(x) * f64::from(y)).sum()
                };
                let distance = 1.0 - dot(&a, &b) / (dot(&a, &a) * dot(&b, &b)).sqrt();
                let [a, b] =
                    [a, b].map(|it| Signature::new(&it.iter().map(|&x| x as u8).collect::<Vec<_>>()));
                let mut signatures = Rows::new(1);
                signatures.push()[0] = b;
                for (bound, kept) in [(distance * 1.2, &mut kept_near), (distance / 2.0, &mut kept_distant)] {
                    let mut positions = vec![0];
                    a.discard_distant(&signatures, &mut positions, bound);
                    *kept += positions.len();
                }
            }
            assert!(kept_near >= 95 && kept_distant <= 5, "{dimensions}: {kept_near} {kept_distant}");
        }
    }
}
