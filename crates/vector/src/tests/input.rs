//! Validation of parameters and vectors.

use super::*;
use crate::{DIMENSIONS_MAX, EF_CONSTRUCTION_MAX, M_MAX, VectorError};

fn typed(element_type: ElementType, dimensions: usize) -> VectorParams {
    VectorParams { element_type, ..params(dimensions, Metric::L2, Algorithm::Flat) }
}

#[test]
fn parameters_outside_of_their_bounds_are_rejected() {
    let error =
        |dimensions, algorithm| params(dimensions, Metric::L2, algorithm).validate().unwrap_err().to_string();
    assert_eq!(params(DIMENSIONS_MAX, Metric::L2, hnsw(M_MAX, EF_CONSTRUCTION_MAX)).validate(), Ok(()));
    assert_eq!(error(0, Algorithm::Flat), "DIM must be between 1 and 32768");
    assert_eq!(error(usize::MAX, Algorithm::Flat), "DIM must be between 1 and 32768");
    assert_eq!(error(4, hnsw(1, 200)), "M must be between 2 and 512");
    assert_eq!(error(4, hnsw(16, 1 << 30)), "EF_CONSTRUCTION must be between 1 and 4096");
    let with = |ef_runtime, epsilon| Algorithm::Hnsw { m: 16, ef_construction: 200, ef_runtime, epsilon };
    assert!(error(4, with(0, 0.01)).starts_with("EF_RUNTIME"));
    assert!(error(4, with(10, f64::NAN)).starts_with("EPSILON"));
}

#[test]
fn vectors_of_the_wrong_size_are_rejected() {
    let params = typed(ElementType::Float32, 3);
    assert_eq!(
        params.decode(&[0; 13]),
        Err(VectorError::WrongBlobSize { actual_bytes: 13, expected_bytes: 12 })
    );
    assert_eq!(params.convert(&[0.0; 2]), Err(VectorError::WrongDimensions { actual: 2, expected: 3 }));
}

#[test]
fn nan_and_infinity_are_rejected() {
    for number in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
        for element_type in ElementType::ALL {
            assert_eq!(typed(element_type, 2).convert(&[1.0, number]), Err(VectorError::NotFinite));
        }
        let single = (number as f32).to_le_bytes();
        assert_eq!(typed(ElementType::Float64, 1).decode(&number.to_le_bytes()), Err(VectorError::NotFinite));
        assert_eq!(typed(ElementType::Float32, 1).decode(&single), Err(VectorError::NotFinite));
        assert_eq!(typed(ElementType::BFloat16, 1).decode(&single[2..]), Err(VectorError::NotFinite));
    }
    for bits in [0x7c00u16, 0xfc00, 0x7e00] {
        assert_eq!(typed(ElementType::Float16, 1).decode(&bits.to_le_bytes()), Err(VectorError::NotFinite));
    }
}

#[test]
fn numbers_beyond_the_element_type_are_rejected() {
    use ElementType::*;
    for (element_type, number) in [
        (Float16, 65_520.0),
        (BFloat16, -3.4e38),
        (Float32, 1e39),
        (Float64, 1e151),
        (Int8, 128.0),
        (Int8, 0.5),
        (Uint8, -1.0),
    ] {
        assert_eq!(
            typed(element_type, 1).convert(&[number]),
            Err(VectorError::NotRepresentable(element_type))
        );
    }
}

#[test]
fn sixteen_bit_floats_round_to_nearest_with_ties_to_even() {
    assert_eq!(
        Vec::from_iter(ElementType::Float16.values(&[0, 0x3c, 0xff, 0xfb, 1, 0])),
        [1.0, -65_504.0, 2f64.powi(-24)]
    );
    for (element_type, infinity) in [(ElementType::Float16, 0x7c00u16), (ElementType::BFloat16, 0x7f80)] {
        let params = typed(element_type, 1);
        let value = |bits: u16| element_type.values(&bits.to_le_bytes()).next().unwrap();
        for bits in 0..infinity - 1 {
            let middle = (value(bits) + value(bits + 1)) / 2.0;
            for (number, expected) in [
                (-value(bits), bits | 0x8000),
                (middle.next_down(), bits),
                (middle, bits + bits % 2),
                (middle.next_up(), bits + 1),
            ] {
                assert_eq!(params.convert(&[number]), params.decode(&expected.to_le_bytes()));
            }
        }
    }
}

#[test]
fn random_blobs_are_rejected_or_have_finite_distances() {
    let mut random = Random::new(4);
    for element_type in ElementType::ALL {
        for (metric, dimensions) in Metric::ALL.into_iter().flat_map(|metric| [(metric, 3), (metric, 65)]) {
            let params = VectorParams { element_type, dimensions, metric, algorithm: hnsw(4, 8) };
            let mut index = VectorIndex::new(params);
            for _ in 0..300 {
                let mask = [0xff, 0xbf, 0x9f, 0x80][random.below(4)];
                let blob = Vec::from_iter((0..params.blob_bytes()).map(|_| random.bits() as u8 & mask));
                let Ok(vector) = params.decode(&blob) else { continue };
                index.insert(random.below(60) as u32, vector.clone());
                let hits = index.knn(&vector, usize::MAX, None, None, &mut |_| true).unwrap();
                assert!(hits.len() == index.len() && hits.iter().all(|hit| hit.1.is_finite()), "{params:?}");
            }
            assert!(index.len() > 30, "{params:?}");
            index.check_graph();
        }
    }
}
