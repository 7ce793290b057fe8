//! The SIMD kernels and the distances built on them.

use super::*;
use crate::DIMENSIONS_MAX;
use crate::kernels::{Kernels, scalar};

fn blob(element_type: ElementType, numbers: &[f64]) -> Vec<u8> {
    let mut blob = Vec::new();
    numbers.iter().for_each(|&number| element_type.write(number, &mut blob));
    blob
}

fn distance(element_type: ElementType, metric: Metric, a: &[f64], b: &[f64]) -> f64 {
    let params = VectorParams { element_type, ..params(a.len(), metric, Algorithm::Flat) };
    let mut index = VectorIndex::new(params);
    insert(&mut index, 0, a);
    index.distance(0, &params.convert(b).unwrap()).unwrap()
}

#[test]
fn every_supported_kernel_matches_the_reference_at_all_lengths_and_alignments() {
    let mut random = Random::new(1);
    for element_type in ElementType::ALL {
        for kernels in Kernels::supported(element_type).chain([scalar::kernels(element_type)]) {
            for dimensions in (0..=300).chain([384, 768]) {
                let (a, b) =
                    (random.elements(element_type, dimensions), random.elements(element_type, dimensions));
                let offset = random.below(8);
                let a_blob = &[vec![0xff; offset], blob(element_type, &a)].concat()[offset..];
                let b_blob = &blob(element_type, &b);
                // The elements have 8 significant bits, so that all sums are exact.
                let dot = 1.0 - reference_distance(Metric::InnerProduct, &a, &b);
                assert_eq!(kernels.dot(a_blob, b_blob), dot, "{element_type:?} x {dimensions}");
                let squared_l2 = reference_distance(Metric::L2, &a, &b);
                assert_eq!(kernels.squared_l2(a_blob, b_blob), squared_l2, "{element_type:?} x {dimensions}");
            }
        }
    }
}

#[test]
fn kernels_widen_every_finite_16_bit_float_exactly() {
    for element_type in [ElementType::Float16, ElementType::BFloat16] {
        let one_hot = blob(element_type, &[[1.0].as_slice(), &[0.0; 15]].concat());
        for kernels in Kernels::supported(element_type) {
            for bits in 0..=u16::MAX {
                let blob = [bits.to_le_bytes(); 16].concat();
                let value = element_type.values(&blob).next().unwrap();
                assert!(
                    !value.is_finite() || kernels.dot(&blob, &one_hot) == value,
                    "{element_type:?} {bits:#x}"
                );
            }
        }
    }
}

#[test]
fn integer_kernels_do_not_overflow_at_the_largest_dimensions() {
    let (zeros, maxima) = (vec![0; DIMENSIONS_MAX], vec![255; DIMENSIONS_MAX]);
    let expected = (DIMENSIONS_MAX * 255 * 255) as f64;
    for kernels in Kernels::supported(ElementType::Uint8) {
        assert_eq!(
            (kernels.dot(&maxima, &maxima), kernels.squared_l2(&zeros, &maxima)),
            (expected, expected)
        );
    }
}

#[test]
fn distance_of_a_vector_to_itself_is_exactly_zero() {
    let mut random = Random::new(2);
    for element_type in ElementType::ALL {
        for dimensions in (1..100).chain([384, 1_536, DIMENSIONS_MAX]) {
            let numbers = match element_type.size_bytes() {
                1 => random.elements(element_type, dimensions),
                _ => random.numbers(dimensions),
            };
            for metric in [Metric::L2, Metric::Cosine] {
                assert_eq!(distance(element_type, metric, &numbers, &numbers).to_bits(), 0);
            }
        }
    }
}

#[test]
fn zero_vector_is_at_cosine_distance_one_from_all_other_vectors() {
    assert_eq!(distance(ElementType::Float32, Metric::Cosine, &[0.0, 0.0], &[3.0, 4.0]), 1.0);
    assert_eq!(distance(ElementType::Float32, Metric::Cosine, &[0.0, 0.0], &[0.0, 0.0]), 0.0);
}

#[test]
fn extreme_magnitudes_neither_overflow_nor_underflow() {
    let mut random = Random::new(3);
    for (element_type, exponent) in [
        (ElementType::Float32, 125),
        (ElementType::Float32, -120),
        (ElementType::BFloat16, 125),
        (ElementType::Float64, 240),
    ] {
        let mut scaled =
            || Vec::from_iter(random.elements(element_type, 70).iter().map(|x| x * 2f64.powi(exponent)));
        let (a, b) = (scaled(), scaled());
        for metric in Metric::ALL {
            let (actual, expected) =
                (distance(element_type, metric, &a, &b), reference_distance(metric, &a, &b));
            assert!(
                (actual / expected - 1.0).abs() < 1e-6,
                "{element_type:?} {metric:?}: {actual}, {expected}"
            );
        }
    }
}
