//! Queries: exactness, recall, filters and interruption.

use std::collections::BTreeSet;

use super::{EF, churn, empty_set, query, values};
use crate::Interrupted;
use crate::set::{Expression, Quantization, Query, VectorSet};
use crate::tests::Random;

/// A point on an 8-dimensional subspace, moved by `offset` in every dimension.
fn point(random: &mut Random, dimensions: usize, offset: f32) -> Vec<f32> {
    let latent = values(random, 8);
    (0..dimensions).map(|index| offset + latent[index % 8] + latent[index / 8 % 8] * 0.7).collect()
}

fn numbered_set(quantization: Quantization, dimensions: usize, offset: f32) -> VectorSet {
    let (mut set, mut random) = (empty_set(quantization, dimensions, 8), Random::new(1));
    for index in 0..1_500 {
        let (vector, attributes) = (point(&mut random, dimensions, offset), format!(r#"{{"n":{index}}}"#));
        set.insert(index.to_string().as_bytes(), &vector, Some(attributes.as_bytes()), EF);
    }
    set
}

/// The share of results that are as near as the tenth result of an exact scan.
fn recall(set: &VectorSet, offset: f32, filter: Option<&Expression<'_>>, filter_ef: usize) -> f64 {
    let (mut random, mut found) = (Random::new(2), 0);
    for _ in 0..30 {
        let vector = point(&mut random, set.params.dimensions, offset);
        let search =
            |is_exact| set.search(&Query { filter, filter_ef, is_exact, ..query(&vector) }, &|| true);
        let (hits, exact) = (search(false).unwrap(), search(true).unwrap());
        assert!(hits.is_sorted_by_key(|hit| hit.distance));
        found += hits.iter().filter(|hit| hit.distance <= exact[exact.len() - 1].distance).count();
    }
    found as f64 / 300.0
}

#[test]
fn exact_scores_match_the_cosine_of_the_decoded_vectors() {
    for (quantization, tolerance) in Quantization::ALL.into_iter().zip([1e-6, 5e-3, 1e-6]) {
        let mut set = empty_set(quantization, 70, 4);
        churn(&mut set, 1, 200);
        let decode = |position| set.embedding(position).decode(quantization, 70);
        let dot = |a: &[f32], b: &[f32]| a.iter().zip(b).map(|(x, y)| f64::from(x * y)).sum::<f64>();
        let vector = decode(5);
        let hits = set.search(&Query { count: usize::MAX, ..query(&vector) }, &|| true).unwrap();
        assert_eq!(hits.iter().map(|hit| hit.position).collect::<BTreeSet<_>>().len(), set.len());
        for hit in hits {
            let other = decode(hit.position);
            let cosine =
                dot(&vector, &other) / (dot(&vector, &vector) * dot(&other, &other)).sqrt().max(1e-9);
            assert!((hit.score() - (1.0 + cosine) / 2.0).abs() < tolerance, "{quantization:?} {hit:?}");
        }
    }
}

#[test]
fn graph_search_finds_the_nearest_elements() {
    use Quantization::{Binary, Float32, Int8};
    // With the offset, the vectors are too similar for their 8-bit copies to tell them apart.
    for (quantization, dimensions, offset) in
        [(Float32, 16, 0.0), (Float32, 64, 0.0), (Float32, 256, 100.0), (Int8, 256, 0.0), (Binary, 64, 0.0)]
    {
        let recall = recall(&numbered_set(quantization, dimensions, offset), offset, None, 0);
        assert!(recall >= 0.95, "{quantization:?} {dimensions} {offset}: {recall}");
    }
}

#[test]
fn selective_filter_is_exact_with_enough_effort_and_partial_without() {
    let set = numbered_set(Quantization::Int8, 16, 0.0);
    let [half, rare] =
        [".n % 2 == 0", ".n % 100 == 0"].map(|text| Expression::parse(text.as_bytes()).unwrap());
    assert!(recall(&set, 0.0, Some(&half), 1_000) >= 0.95);
    assert_eq!(recall(&set, 0.0, Some(&rare), 1_000), 1.0);
    assert!((0.1..0.9).contains(&recall(&set, 0.0, Some(&rare), 1)));
    let hits =
        set.search(&Query { filter: Some(&rare), filter_ef: 1, ..query(&[1.0; 16]) }, &|| true).unwrap();
    assert!(!hits.is_empty() && hits.iter().all(|hit| hit.position % 100 == 0));
}

#[test]
fn expensive_filter_is_interrupted_within_one_element() {
    let mut set = empty_set(Quantization::Int8, 1, 4);
    set.insert(b"a", &[1.0], Some(format!(r#"{{"text":"{}","n":1}}"#, "x".repeat(1 << 20)).as_bytes()), EF);
    let text = ".n + ".repeat(100_000) + "1";
    let filter = Expression::parse(text.as_bytes()).unwrap();
    assert_eq!(set.search(&Query { filter: Some(&filter), ..query(&[1.0]) }, &|| false), Err(Interrupted));
}
