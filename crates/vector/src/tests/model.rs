//! Random operations on an index and on a map.

use std::collections::BTreeMap;

use super::*;

#[test]
fn small_index_matches_a_linear_scan_under_random_operations() {
    for seed in 0..54 {
        let mut random = Random::new(seed as u64);
        let params = VectorParams {
            element_type: ElementType::ALL[seed % 6],
            metric: Metric::ALL[seed / 6 % 3],
            algorithm: [Algorithm::Flat, hnsw(2, 4), hnsw(6, 20)][seed / 18 % 3],
            dimensions: [1, 3, 17, 70, 600][random.below(5)],
        };
        let pool = Vec::from_iter((0..60).map(|_| random.elements(params.element_type, params.dimensions)));
        let (mut index, mut model) = (VectorIndex::new(params), BTreeMap::new());
        for step in 0..500 {
            let label = random.below(120) * 37;
            // The index grows and shrinks in turn.
            if random.below(10) < [8, 1][step / 125 % 2] {
                let numbers = &pool[random.below(pool.len())];
                insert(&mut index, label, numbers);
                model.insert(label as u32, numbers);
            } else {
                index.remove(label as u32);
                model.remove(&(label as u32));
            }
            assert_eq!(
                (index.len(), index.contains(label as u32)),
                (model.len(), model.contains_key(&(label as u32)))
            );
            if step % 20 == 0 {
                index.check_graph();
                check_queries(&index, &model, &pool[random.below(pool.len())], &mut random);
            }
        }
    }
}

fn check_queries(
    index: &VectorIndex,
    model: &BTreeMap<u32, &Vec<f64>>,
    numbers: &[f64],
    random: &mut Random,
) {
    let query = index.params().convert(numbers).unwrap();
    let labels = Vec::from_iter((0..130).map(|label| label * 37).filter(|_| random.below(2) == 0));
    for filter in [None, Some(Filter { labels: &labels })] {
        let mut expected = Vec::new();
        for (&label, stored) in model.iter().filter(|(label, _)| filter.is_none() || labels.contains(label)) {
            let distance = index.distance(label, &query).unwrap();
            let reference = reference_distance(index.params().metric, stored, numbers);
            assert!((distance - reference).abs() <= 1e-6 * reference.abs().max(1.0), "{:?}", index.params());
            expected.push((label, distance));
        }
        expected.sort_by(|a, b| a.1.total_cmp(&b.1));
        let k = random.below(30);
        assert_eq!(
            index.knn(&query, k, None, filter, &mut |_| true).unwrap(),
            expected[..k.min(expected.len())]
        );
        let radius = expected.get(k).map_or(f64::INFINITY, |hit| hit.1);
        expected.retain(|hit| hit.1 <= radius);
        assert_eq!(index.range(&query, radius, None, filter, &mut |_| true).unwrap(), expected);
    }
}

#[test]
fn graph_stays_connected_under_replacement_and_removal() {
    for (seed, (m, dimensions, distinct)) in
        [(4, 2, 5_000), (4, 24, 5_000), (8, 1, 5_000), (8, 8, 3), (16, 8, 40)].into_iter().enumerate()
    {
        let mut random = Random::new(seed as u64);
        let pool = Vec::from_iter((0..distinct).map(|_| random.numbers(dimensions)));
        let mut index = VectorIndex::new(params(dimensions, Metric::L2, hnsw(m, 20)));
        for step in 0..3_500 {
            match step {
                ..2_000 => insert(&mut index, random.below(400), &pool[random.below(distinct)]),
                _ => index.remove(random.below(400) as u32),
            }
            if step % 100 == 0 {
                assert_eq!(index.check_graph(), 0, "seed {seed}, step {step}");
            }
        }
    }
}

#[test]
fn same_operations_give_the_same_approximate_results() {
    let run = || {
        let mut random = Random::new(5);
        let mut index = VectorIndex::new(params(32, Metric::Cosine, hnsw(4, 10)));
        for _ in 0..3_000 {
            insert(&mut index, random.below(2_000), &random.numbers(32));
        }
        Vec::from_iter((0..20).map(|_| knn(&index, &random.numbers(32), 5, 5, None)))
    };
    assert_eq!(run(), run());
}
