//! Saving and restoring graphs, while the index changes and with damaged input.

use std::collections::BTreeMap;

use pycluster_testing::case_count;

use super::recall::{DIMENSIONS, Source, recall};
use super::*;
use crate::InvalidGraph;

/// Selects vectors by their number and their components.
type Selection<'a> = &'a dyn Fn(usize, &[f64]) -> bool;

type Model = BTreeMap<usize, Vec<f64>>;

fn filled(params: VectorParams, model: &Model) -> VectorIndex {
    let mut index = VectorIndex::new(params);
    model.iter().for_each(|(&label, numbers)| insert(&mut index, label, numbers));
    index
}

/// Save `index`, and call `between` before each chunk.
fn save_with(index: &mut VectorIndex, mut between: impl FnMut(&mut VectorIndex)) -> Vec<Vec<u8>> {
    index.begin_save();
    let chunks = std::iter::from_fn(|| {
        between(index);
        let mut chunk = Vec::new();
        index.save_chunk(&mut chunk).then_some(chunk)
    });
    let chunks = chunks.collect();
    assert_eq!(index.save_bytes(), 0);
    chunks
}

fn save(index: &mut VectorIndex) -> Vec<Vec<u8>> {
    save_with(index, |_| {})
}

/// Load `chunks`, and insert the vectors of `model` in another order than `filled` does.
fn matched(params: VectorParams, chunks: &[Vec<u8>], model: &Model) -> VectorIndex {
    let mut index = VectorIndex::new(params);
    chunks.iter().for_each(|chunk| _ = index.load_chunk(chunk));
    model.iter().rev().for_each(|(&label, numbers)| insert(&mut index, label, numbers));
    index
}

fn restored(params: VectorParams, chunks: &[Vec<u8>], model: &Model) -> VectorIndex {
    let mut index = matched(params, chunks, model);
    assert!(index.restore(&|| true));
    assert_contents(&index, model);
    index
}

fn assert_contents(index: &VectorIndex, model: &Model) {
    assert_eq!(index.len(), model.len());
    for (&label, numbers) in model {
        let vector = index.params().convert(numbers).unwrap();
        assert!(index.contains(label as u32));
        assert!(index.params().metric != Metric::L2 || index.distance(label as u32, &vector) == Some(0.0));
    }
}

/// Insert, replace or remove a random vector. A quarter of the new vectors are duplicates.
fn change(index: &mut VectorIndex, model: &mut Model, random: &mut Random, label_count: usize) {
    let label = random.below(label_count);
    if random.below(2) == 0 {
        index.remove(label as u32);
        model.remove(&label);
    } else {
        let numbers = if random.below(4) == 0 { vec![0.5; 4] } else { random.numbers(4) };
        insert(index, label, &numbers);
        model.insert(label, numbers);
    }
}

fn small(random: &mut Random, count: usize) -> (VectorParams, Model) {
    (params(4, Metric::L2, hnsw(4, 16)), (0..count).map(|label| (label, random.numbers(4))).collect())
}

#[test]
fn restored_graph_equals_the_saved_one() {
    let (params, model) = small(&mut Random::new(1), 3_000);
    let chunks = save(&mut filled(params, &model));
    assert!(chunks.len() > 3 && chunks.iter().all(|chunk| chunk.len() < 17_000));
    let mut index = restored(params, &chunks, &model);
    assert_eq!((index.restored_count(), index.check_graph()), (3_000, 0));
    // Only the order of each node's links may differ, and loading normalizes it.
    let again = save(&mut index);
    assert_eq!(again.iter().map(Vec::len).sum::<usize>(), chunks.iter().map(Vec::len).sum::<usize>());
    assert_eq!(save(&mut restored(params, &again, &model)), again);
}

#[test]
fn changes_during_a_save_do_not_reach_it() {
    let mut random = Random::new(2);
    let (params, mut model) = small(&mut random, 2_000);
    let mut index = filled(params, &model);
    let expected = save(&mut index);
    let changing = |index: &mut _| (0..300).for_each(|_| change(index, &mut model, &mut random, 2_500));
    assert_eq!(save_with(&mut index, changing), expected);

    let expected = save(&mut index);
    let replacing_everything = |index: &mut VectorIndex| {
        (0..2_500).for_each(|label| index.remove(label));
        (0..300).for_each(|label| insert(index, label, &random.numbers(4)));
    };
    assert_eq!(save_with(&mut index, replacing_everything), expected);
}

#[test]
fn index_can_change_and_be_saved_in_every_phase_of_a_restore() {
    for seed in 0..u64::from(case_count(40)) {
        let mut random = Random::new(seed);
        let (params, mut model) = small(&mut random, 600);
        let mut index = matched(params, &save(&mut filled(params, &model)), &model);
        (0..random.below(700)).for_each(|_| change(&mut index, &mut model, &mut random, 700));
        let mut is_done = false;
        while !is_done {
            let before = (random.below(200) == 0).then(|| save(&mut index));
            let mut advance = |index: &mut VectorIndex| {
                is_done = (0..4).any(|_| index.restore(&|| false));
                change(index, &mut model, &mut random, 700);
            };
            match before {
                // A graph that is discarded ends its save early.
                Some(before) => assert!(before.starts_with(&save_with(&mut index, advance))),
                None => advance(&mut index),
            }
        }
        assert_contents(&index, &model);
        assert_eq!(index.check_graph(), 0, "seed {seed}");
    }
}

#[test]
fn recall_survives_the_repair_of_an_outdated_graph() {
    for metric in Metric::ALL {
        let (mut source, params) = (Source::new(3), params(DIMENSIONS, metric, hnsw(12, 60)));
        let original: Model = (0..4_000).map(|label| (label, source.next())).collect();
        let chunks = save(&mut filled(params, &original));
        let scattered = |label: usize, _: &[f64]| label % 20 < 11;
        let on_one_side = |_: usize, numbers: &[f64]| numbers[0] < 0.2;
        let at_both_ends = |_: usize, numbers: &[f64]| numbers[0].abs() > 0.6;
        let selections: [Selection<'_>; 3] = [&scattered, &on_one_side, &at_both_ends];
        for is_kept in selections {
            let mut model = original.clone();
            model.retain(|&label, numbers| is_kept(label, numbers));
            let kept_count = model.len();
            model.extend((5_000..5_200).map(|label| (label, source.next())));
            let index = restored(params, &chunks, &model);
            assert_eq!((index.restored_count(), index.check_graph()), (kept_count, 0));
            let recall = recall(&index, None, || source.next());
            assert!(recall >= 0.97, "recall {recall} with {metric:?}");
        }
    }
}

#[test]
fn unusable_graph_is_rebuilt() {
    let (params, model) = small(&mut Random::new(4), 2_000);
    let chunks = save(&mut filled(params, &model));
    let other_params = VectorParams { metric: Metric::Cosine, ..params };
    assert_eq!(VectorIndex::new(other_params).load_chunk(&chunks[0]), Err(InvalidGraph));
    let minority = model.clone().split_off(&1_001);
    let with_a_gap = [&chunks[..1], &chunks[2..]].concat();
    for index in [
        restored(other_params, &chunks, &model),
        restored(params, &chunks, &minority),
        restored(params, &chunks[1..], &model),
        restored(params, &chunks[..chunks.len() - 1], &model),
        restored(params, &with_a_gap, &model),
    ] {
        assert_eq!((index.restored_count(), index.check_graph()), (0, 0));
    }
}

#[test]
fn queries_are_exact_until_a_graph_is_restored() {
    let (params, model) = small(&mut Random::new(5), 2_000);
    let mut original = filled(params, &model);
    let index = matched(params, &save(&mut original), &model);
    assert_eq!(knn(&index, &[0.0; 4], 10, 10, None), knn(&original, &[0.0; 4], 10, usize::MAX, None));
}

#[test]
fn arbitrary_damage_keeps_the_invariants_of_the_graph() {
    let mut random = Random::new(6);
    let (params, mut model) = small(&mut random, 200);
    let chunk = save(&mut filled(params, &model)).concat();
    model.retain(|label, _| label % 10 != 0);
    for _ in 0..case_count(500) {
        let mut damaged = chunk.clone();
        for _ in 0..=random.below(4) {
            damaged[random.below(chunk.len())] ^= 1 << random.below(8);
        }
        restored(params, &[damaged], &model).check_graph();
    }
}

#[test]
fn index_that_is_being_restored_is_freed_in_steps() {
    let (params, model) = small(&mut Random::new(7), 1_000);
    let mut index = matched(params, &save(&mut filled(params, &model)), &model.clone().split_off(&900));
    assert_eq!((1..).find(|_| index.free_step(100)), Some(10));
}
