//! Dumps and chunks: exact copies, and damaged input.

use super::{OwnedField, churn, empty_set, load, query, save};
use crate::set::{Projection, Quantization, SetParams, VectorSet};
use crate::tests::Random;

fn copy_in_chunks(set: &VectorSet) -> VectorSet {
    let (chunk, mut next) = set.save_chunk(0);
    let mut copy = VectorSet::from_first_chunk(&chunk).unwrap();
    assert!(next.is_some());
    while let Some(start) = next {
        let chunk;
        (chunk, next) = set.save_chunk(start);
        copy.load_chunk(&chunk).unwrap();
    }
    copy
}

/// Check that every operation works on a set from damaged input, and that its own dump is valid.
fn exercise(mut set: VectorSet) {
    set.graph.check(set.len());
    let SetParams { dimensions, quantization, .. } = set.params;
    for position in 0..set.len() as u32 {
        let values = set.embedding(position).decode(quantization, dimensions);
        let hits = set.search(&query(&values), &|| true).unwrap();
        assert!(
            hits.iter().chain(&set.links(position).concat()).all(|hit| (0.0..=1.0).contains(&hit.score()))
        );
    }
    churn(&mut set, 2, 12);
    set.graph.check(set.len());
    assert!(set.is_empty() || load(&save(&set)).is_ok());
}

#[test]
fn copies_stay_identical_to_the_original_under_further_changes() {
    for (quantization, dimensions) in Quantization::ALL.into_iter().flat_map(|it| [(it, 5), (it, 260)]) {
        let projection = (dimensions == 5).then(|| Projection::hadamard(9, 5));
        let mut set = VectorSet::new(SetParams { dimensions, quantization, m: 4 }, projection);
        churn(&mut set, 1, if dimensions == 5 { 1_800 } else { 900 });
        let mut copies = [load(&save(&set)).unwrap(), copy_in_chunks(&set), set.clone()];
        churn(&mut set, 2, 200);
        assert_eq!(set.graph.check(set.len()), 0);
        for copy in &mut copies {
            churn(copy, 2, 200);
            assert!(save(copy) == save(&set), "{set:?}");
        }
    }
}

#[test]
fn links_beyond_the_capacity_are_dropped_and_the_graph_stays_connected() {
    let mut set = empty_set(Quantization::Int8, 16, 6);
    churn(&mut set, 1, 1_500);
    let mut fields = save(&set);
    fields[2] = OwnedField::Integer(4 << 8 | Quantization::Int8 as u64);
    let loaded = load(&fields).unwrap();
    assert_eq!(loaded.graph.check(loaded.len()), 0);
}

#[test]
fn damaged_fields_are_rejected_or_usable() {
    let (mut random, mut accepted) = (Random::new(1), 0);
    for quantization in Quantization::ALL {
        let mut set =
            VectorSet::new(SetParams { dimensions: 3, quantization, m: 4 }, Some(Projection::hadamard(4, 3)));
        churn(&mut set, 1, 24);
        let original = save(&set);
        assert!((0..original.len()).all(|end| load(&original[..end]).is_err()));
        for _ in 0..1_000 {
            let mut fields = original.clone();
            for _ in 0..=random.below(3) {
                match &mut fields[random.below(original.len())] {
                    OwnedField::Integer(integer) => {
                        *integer =
                            [random.below(20) as u64, 1 << random.below(64), u64::MAX][random.below(3)];
                    }
                    OwnedField::String(bytes) if random.below(4) == 0 => _ = bytes.pop(),
                    OwnedField::String(bytes) => bytes.fill([0, 0x7f, 0x80, 0xff][random.below(4)]),
                }
            }
            accepted += load(&fields).map(exercise).iter().count();
        }
    }
    assert!((500..2_500).contains(&accepted), "{accepted}");
}

#[test]
fn damaged_chunks_are_rejected_or_usable() {
    let (mut random, mut set, mut accepted) = (Random::new(1), empty_set(Quantization::Int8, 3, 4), 0);
    churn(&mut set, 1, 24);
    let original = set.save_chunk(0).0;
    for _ in 0..2_000 {
        let mut chunk = original.clone();
        chunk[random.below(original.len())] = random.bits() as u8;
        chunk.truncate(1 + random.below(8 * original.len()));
        accepted += VectorSet::from_first_chunk(&chunk).map(exercise).iter().count();
    }
    assert!((200..1_800).contains(&accepted), "{accepted}");
}

#[test]
fn rejected_chunk_changes_nothing() {
    let (mut source, mut set) = (empty_set(Quantization::Int8, 3, 4), empty_set(Quantization::Int8, 3, 4));
    ["a", "b", "c"].iter().for_each(|name| _ = source.insert(name.as_bytes(), &[1.0; 3], None, 10));
    set.insert(b"c", &[1.0; 3], None, 10);
    let before = save(&set);
    assert_eq!(set.load_chunk(&source.save_chunk(1).0), Err("a vector set has a duplicate element"));
    assert_eq!(save(&set), before);
}
