//! The quality of graph searches. `scripts/bench search` measures it on real embeddings.

use super::*;

const COUNT: usize = 3_000;
pub(super) const DIMENSIONS: usize = 64;
const EF: usize = 32;

/// Random vectors that vary in only 12 directions, as embeddings have fewer degrees of freedom than elements.
pub(super) struct Source {
    random: Random,
    basis: Vec<Vec<f64>>,
}

impl Source {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        Self { basis: (0..DIMENSIONS).map(|_| random.numbers(12)).collect(), random }
    }

    pub(super) fn next(&mut self) -> Vec<f64> {
        let weights = self.random.numbers(12);
        self.basis.iter().map(|row| row.iter().zip(&weights).map(|(x, y)| x * y).sum()).collect()
    }

    fn next_mapped(&mut self, map: impl Fn(f64) -> f64) -> Vec<f64> {
        self.next().into_iter().map(map).collect()
    }
}

fn build(metric: Metric, mut vector: impl FnMut(usize) -> Vec<f64>) -> VectorIndex {
    let mut index = VectorIndex::new(params(DIMENSIONS, metric, hnsw(12, 60)));
    (0..COUNT).for_each(|label| insert(&mut index, label, &vector(label)));
    index
}

#[track_caller]
fn assert_recall(index: &VectorIndex, labels: Option<&[u32]>, query: impl FnMut() -> Vec<f64>) {
    let recall = recall(index, labels, query);
    assert!(recall >= 0.97, "recall {recall}");
}

/// The share of the 10 nearest vectors that the graph finds. Panics unless that is cheaper than a scan.
pub(super) fn recall(
    index: &VectorIndex,
    labels: Option<&[u32]>,
    mut query: impl FnMut() -> Vec<f64>,
) -> f64 {
    let (mut found, mut graph_cost, mut scan_cost) = (0, 0, 0);
    for _ in 0..100 {
        let query = query();
        let (hits, cost) = knn(index, &query, 10, EF, labels);
        let (exact, exact_cost) = knn(index, &query, 10, usize::MAX, labels);
        assert!(hits.len() == 10 && hits.is_sorted_by_key(|hit| (hit.1, hit.0)));
        let vector = index.params().convert(&query).unwrap();
        for (label, distance) in hits {
            assert_eq!(index.distance(label, &vector), Some(distance));
            assert!(labels.is_none_or(|labels| labels.binary_search(&label).is_ok()));
            found += usize::from(distance <= exact[9].1);
        }
        (graph_cost, scan_cost) = (graph_cost + cost, scan_cost + exact_cost);
    }
    assert!(graph_cost < scan_cost / 2, "{graph_cost} distances, and {scan_cost} in a scan");
    found as f64 / 1_000.0
}

#[test]
fn recall_survives_replacement_and_mass_removal() {
    for metric in Metric::ALL {
        let mut source = Source::new(1);
        let mut index = build(metric, |_| source.next());
        assert_recall(&index, None, || source.next());
        for _ in 0..COUNT {
            insert(&mut index, source.random.below(COUNT), &source.next());
        }
        assert_recall(&index, None, || source.next());
        (0..COUNT as u32 / 2).for_each(|label| index.remove(label));
        assert_recall(&index, None, || source.next());
    }
}

#[test]
fn inner_product_search_handles_vectors_of_different_lengths() {
    let mut source = Source::new(2);
    let index = build(Metric::InnerProduct, |label| source.next_mapped(|x| x * (label % 10) as f64));
    assert_recall(&index, None, || source.next());
}

#[test]
fn frequent_duplicates_do_not_trap_the_search() {
    let mut source = Source::new(3);
    let placeholder = source.next();
    for (metric, duplicate) in [(Metric::Cosine, placeholder), (Metric::L2, vec![0.0; DIMENSIONS])] {
        let index = build(metric, |label| if label % 2 == 0 { duplicate.clone() } else { source.next() });
        // Duplicates near the query occupy part of the beam, which costs some recall.
        assert!(recall(&index, None, || source.next()) >= 0.95);
        let query = index.params().convert(&duplicate).unwrap();
        assert_eq!(index.range(&query, 0.0, None, None, &mut |_| true).unwrap().len(), COUNT / 2);
    }
}

#[test]
fn differences_below_the_quantization_step_are_resolved() {
    let mut source = Source::new(4);
    let index = build(Metric::L2, |_| source.next_mapped(|x| x + 1_000.0));
    assert_recall(&index, None, || source.next_mapped(|x| x + 1_000.0));
    let center = source.next_mapped(|x| x * 300.0);
    let index = build(Metric::L2, |_| source.next().iter().zip(&center).map(|(x, y)| x + y).collect());
    // These queries are far from all vectors, which lowers the recall with or without quantization.
    assert!(recall(&index, None, || source.next_mapped(|x| x * 300.0)) >= 0.95);
}

#[test]
fn separate_clusters_inserted_in_order_remain_reachable() {
    let mut source = Source::new(5);
    let centers = Vec::from_iter((0..20).map(|_| source.random.numbers(DIMENSIONS)));
    let mut near = |cluster: usize| {
        source.next().iter().zip(&centers[cluster % 20]).map(|(x, y)| x + y * 20.0).collect()
    };
    let index = build(Metric::L2, |label| near(label * 20 / COUNT));
    let mut clusters = 0..;
    assert_recall(&index, None, || near(clusters.next().unwrap()));
}

#[test]
fn filtered_search_returns_k_results_if_k_match() {
    let mut source = Source::new(6);
    let index = build(Metric::L2, |label| source.next_mapped(|x| x + if label < 1_200 { 50.0 } else { 0.0 }));
    assert_recall(&index, Some(&Vec::from_iter((0..COUNT as u32).step_by(2))), || source.next());

    let query = source.next();
    let selective = Vec::from_iter((0..COUNT as u32).step_by(100));
    let scanned = knn(&index, &query, 10, usize::MAX, Some(&selective)).0;
    assert_eq!(knn(&index, &query, 10, 10, Some(&selective)), (scanned, selective.len()));
    let far_from_the_query = Vec::from_iter(0..1_200);
    let mostly_without_vectors = Vec::from_iter(COUNT as u32 - 7..3 * COUNT as u32);
    for (labels, count) in [(selective, 10), (far_from_the_query, 10), (mostly_without_vectors, 7)] {
        let (hits, _) = knn(&index, &query, 10, 10, Some(&labels));
        assert_eq!(hits.len(), count);
        assert!(hits.iter().all(|hit| labels.contains(&hit.0)));
    }
}

#[test]
fn range_search_finds_the_vectors_within_the_radius() {
    let mut source = Source::new(7);
    let index = build(Metric::Cosine, |_| source.next());
    let even = Vec::from_iter((0..COUNT as u32).step_by(2));
    for (count, labels) in [(1, None), (100, None), (50, Some(even.as_slice())), (COUNT, None)] {
        let mut found = 0;
        for _ in 0..20 {
            let numbers = source.next();
            let (exact, _) = knn(&index, &numbers, count, usize::MAX, labels);
            let (query, filter) =
                (index.params().convert(&numbers).unwrap(), labels.map(|labels| Filter { labels }));
            let hits = index.range(&query, exact[count - 1].1, None, filter, &mut |_| true).unwrap();
            let mut remaining = exact.iter();
            assert!(hits.iter().all(|hit| remaining.any(|expected| expected == hit)));
            found += hits.len();
        }
        assert!(found * 100 >= count * 20 * 98, "found {found} of {}", count * 20);
    }
}
