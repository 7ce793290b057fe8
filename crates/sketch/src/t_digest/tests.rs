use pycluster_hashing::Rng;

use super::*;
use crate::testing::next_skewed;

fn digest_of(compression: u64, values: &[f64]) -> TDigest {
    let mut digest = TDigest::new(Compression::new(compression).unwrap());
    digest.add(values).unwrap();
    digest
}

fn reload(digest: &TDigest) -> Option<TDigest> {
    let range = (digest.min, digest.max);
    TDigest::from_parts(digest.compression, digest.centroids.clone(), range, digest.compression_count)
}

/// Checks the error in rank, which must shrink towards the tails.
fn assert_accurate(digest: &TDigest, values: &[f64], name: &str) {
    let (distribution, mut sorted) = (digest.distribution().unwrap(), values.to_vec());
    sorted.sort_by(f64::total_cmp);
    let count = sorted.len() as f64;
    for fraction in [0.001, 0.01, 0.1, 0.25, 0.5, 0.75, 0.9, 0.99, 0.999] {
        let tolerance = 0.12 * fraction * (1.0 - fraction) + 2.0 / count;
        let estimate = distribution.quantile(fraction);
        let actual = sorted.partition_point(|value| *value < estimate) as f64 / count;
        assert!((actual - fraction).abs() < tolerance, "{name}: quantile {fraction} is at {actual}");
        let cdf = distribution.cdf(sorted[(fraction * count) as usize]);
        assert!((cdf - fraction).abs() < tolerance, "{name}: cdf {cdf} instead of {fraction}");
    }
    assert_eq!(
        (distribution.quantile(0.0), distribution.quantile(1.0)),
        (sorted[0], sorted[sorted.len() - 1])
    );
}

#[test]
fn rank_errors_are_small_for_added_and_merged_observations() {
    let mut rng = Rng::from_seed(1);
    let mut sample =
        |shape: fn(f64) -> f64| (0..20_000).map(|_| shape(rng.next_fraction())).collect::<Vec<_>>();
    let samples = [
        ("uniform", sample(|fraction| fraction)),
        ("exponential", sample(|fraction| -fraction.ln())),
        ("logistic", sample(|fraction| (fraction / (1.0 - fraction)).ln())),
        ("ascending", (0..20_000).map(f64::from).collect()),
        ("descending", (0..20_000).rev().map(f64::from).collect()),
    ];
    for (name, values) in samples {
        assert_accurate(&digest_of(100, &values), &values, name);
        let parts: Vec<TDigest> = values.chunks(700).map(|chunk| digest_of(100, chunk)).collect();
        let merged = TDigest::merge(Compression::default(), &parts.iter().collect::<Vec<_>>()).unwrap();
        assert_accurate(&merged, &values, name);
    }
}

#[test]
fn small_digest_is_exact() {
    let mut rng = Rng::from_seed(2);
    for count in 1..40 {
        let mut values: Vec<f64> = (0..count).map(|_| (rng.next_u64() % 20) as f64).collect();
        let distribution = digest_of(1_000, &values).distribution().unwrap();
        values.sort_by(f64::total_cmp);
        for (rank, value) in values.iter().enumerate() {
            assert_eq!(distribution.value_by_rank(rank as u64), *value);
            assert_eq!(distribution.value_by_reverse_rank((count - 1 - rank) as u64), *value);
        }
        for probe in (-1..21).map(f64::from) {
            let halves =
                values.iter().map(|value| usize::from(*value < probe) + usize::from(*value <= probe));
            assert_eq!(distribution.cdf(probe), halves.sum::<usize>() as f64 / 2.0 / count as f64);
        }
        assert_eq!(distribution.trimmed_mean(0.0, 1.0), values.iter().sum::<f64>() / count as f64);
    }
}

#[test]
fn state_does_not_depend_on_batches_or_reloads() {
    let mut rng = Rng::from_seed(3);
    let values: Vec<f64> = (0..2_000).map(|_| next_skewed(&mut rng, 500) as f64).collect();
    let mut digest = digest_of(10, &[]);
    for value in &values {
        digest = reload(&digest).unwrap();
        digest.add(&[*value]).unwrap();
        assert!(digest.allocated_bytes() < digest.compression.capacity_bytes());
    }
    assert_eq!(digest, digest_of(10, &values));
}

#[test]
fn compression_is_idempotent() {
    let mut rng = Rng::from_seed(4);
    for compression in 1..60 {
        let values: Vec<f64> = (0..next_skewed(&mut rng, 3_000)).map(|_| rng.next_fraction()).collect();
        let mut digest = digest_of(compression, &values);
        digest.centroids = digest.compressed_centroids();
        assert_eq!(digest.compressed_centroids(), digest.centroids);
    }
}

#[test]
fn repeated_merges_stop_at_the_limits() {
    let mut digest = digest_of(1, &(0..16).map(f64::from).collect::<Vec<_>>());
    while digest.weight() < WEIGHT_MAX {
        digest = TDigest::merge(digest.compression, &[&digest, &digest]).unwrap();
    }
    assert_eq!(TDigest::merge(digest.compression, &[&digest, &digest]), Err(LimitError::Weight));
    assert_eq!(digest.add(&[1.0]), Err(LimitError::Weight));
    let source = digest_of(100, &[1.0; 512]);
    let sources = vec![&source; MERGED_CENTROIDS_MAX / 512 + 1];
    assert_eq!(TDigest::merge(source.compression, &sources), Err(LimitError::MergedCentroids));
}

#[test]
fn extreme_parts_are_rejected_or_give_ordered_finite_answers() {
    const VALUES: [f64; 9] = [f64::MIN, -1e308, -1.0, -0.0, 0.0, 5e-324, 1.0, 1e308, f64::MAX];
    const WEIGHTS: [u64; 8] = [1, 1, 2, 3, 1_000, 1 << 30, 1 << 47, 1 << 48];
    let (mut rng, mut accepted) = (Rng::from_seed(5), 0);
    let mut below = |limit: usize| rng.next_u64() as usize % limit;
    for _ in 0..3_000 {
        let mut means: Vec<f64> = (0..3 + below(17)).map(|_| VALUES[below(9)]).collect();
        means.sort_by(f64::total_cmp);
        let mut weights: Vec<u64> = means.iter().map(|_| WEIGHTS[below(8)]).collect();
        let at = below(means.len());
        match below(4) {
            0 => means[at] = [f64::NAN, f64::INFINITY, f64::NEG_INFINITY, 0.5][below(4)],
            1 => weights[at] = [0, WEIGHT_MAX, u64::MAX][below(3)],
            _ => {}
        }
        let range = (means.remove(0), means.pop().unwrap());
        let centroids =
            means.into_iter().zip(weights).map(|(mean, weight)| Centroid { mean, weight }).collect();
        let Some(mut digest) = TDigest::from_parts(Compression(1), centroids, range, u64::MAX) else {
            continue;
        };
        accepted += 1;
        if below(2) == 0 && digest.weight() < WEIGHT_MAX / 2 {
            digest.add(&VALUES).unwrap();
        }
        assert_eq!(reload(&digest).as_ref(), Some(&digest));
        let distribution = digest.distribution().unwrap();
        let quantiles = [0.0, 1e-15, 0.1, 0.5, 0.9, 1.0].map(|fraction| distribution.quantile(fraction));
        assert!(quantiles.is_sorted() && quantiles.iter().all(|value| value.is_finite()), "{digest:?}");
        let fractions = VALUES.map(|value| distribution.cdf(value));
        assert!(fractions.is_sorted() && fractions[0] >= 0.0 && fractions[8] <= 1.0, "{digest:?}");
        assert!(distribution.trimmed_mean(0.1, 0.9).is_finite(), "{digest:?}");
    }
    assert!((1_000..2_500).contains(&accepted), "{accepted}");
}
