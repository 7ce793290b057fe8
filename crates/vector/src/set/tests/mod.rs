//! Tests of vector sets against naive references, with seeded random data.

mod dump;
mod filter;
mod search;

use super::{Field, Loader, Malformed, Projection, Quantization, Query, SetParams, VectorSet};
use crate::tests::Random;

const EF: usize = 40;

/// A field that owns its bytes.
#[derive(Clone, Debug, PartialEq)]
enum OwnedField {
    Integer(u64),
    String(Vec<u8>),
}

fn values(random: &mut Random, dimensions: usize) -> Vec<f32> {
    random.numbers(dimensions).into_iter().map(|number| number as f32).collect()
}

fn empty_set(quantization: Quantization, dimensions: usize, m: usize) -> VectorSet {
    VectorSet::new(SetParams { dimensions, quantization, m }, None)
}

/// Apply `count` random insertions, updates and removals. Some vectors are duplicates or zero.
fn churn(set: &mut VectorSet, seed: u64, count: usize) {
    let (mut random, dimensions) = (Random::new(seed), set.params.dimensions);
    for _ in 0..count {
        let name = random.below(count).to_string();
        match (random.below(4), set.position(name.as_bytes())) {
            (0 | 1, Some(position)) => drop(set.remove(position)),
            (kind, _) => {
                let vector = match random.below(20) {
                    constant @ 0..=1 => vec![constant as f32; dimensions],
                    _ => values(&mut random, dimensions),
                };
                let attributes = format!(r#"{{"n":{name}}}"#);
                set.insert(name.as_bytes(), &vector, (kind == 2).then_some(attributes.as_bytes()), EF);
            }
        }
    }
}

fn query(values: &[f32]) -> Query<'_> {
    Query { values, count: 10, ef: EF, filter: None, filter_ef: 1_000, is_exact: false }
}

fn save(set: &VectorSet) -> Vec<OwnedField> {
    let (mut fields, mut cursor) = (Vec::new(), Some(0));
    while let Some(at) = cursor {
        cursor = set.save_step(at, &mut |field| match (field, fields.last_mut()) {
            (Field::StringPart(part), Some(OwnedField::String(bytes))) => bytes.extend(part),
            (Field::Integer(integer), _) => fields.push(OwnedField::Integer(integer)),
            (Field::String(bytes), _) => fields.push(OwnedField::String(bytes.to_vec())),
            (Field::StringStart(_), _) => fields.push(OwnedField::String(Vec::new())),
            (Field::StringPart(_), _) => panic!("a part must follow the start of its string"),
        });
    }
    fields
}

fn load(fields: &[OwnedField]) -> Result<VectorSet, Malformed> {
    let mut loader = Loader::default();
    for field in fields {
        loader.push(match field {
            OwnedField::Integer(integer) => Field::Integer(*integer),
            OwnedField::String(bytes) => Field::String(bytes),
        })?;
    }
    loader.finish()
}

#[test]
fn projection_multiplies_by_a_scaled_hadamard_matrix() {
    assert_eq!(Projection::hadamard(4, 3).apply(&[1.0, 2.0, 4.0, 8.0]), [7.5, -2.5, -4.5]);
}

#[test]
fn extreme_magnitudes_keep_their_direction() {
    for quantization in Quantization::ALL {
        let mut set = empty_set(quantization, 2, 16);
        for (name, scale) in [("tiny", 1e-30), ("huge", 1e30)] {
            set.insert(name.as_bytes(), &[scale, -scale], None, EF);
        }
        let hits = set.search(&query(&[1.0, -1.0]), &|| true).unwrap();
        assert!(hits.len() == 2 && hits.iter().all(|hit| hit.score() > 0.999), "{hits:?}");
    }
}

#[test]
fn removing_or_freeing_all_elements_returns_the_memory() {
    let mut set = empty_set(Quantization::Float32, 64, 4);
    churn(&mut set, 1, 1_800);
    let (mut freed, len) = (set.clone(), set.len());
    assert_eq!((1..).find(|_| freed.free_step(100)), Some(len.div_ceil(100)));
    while !set.is_empty() {
        set.remove(set.len() as u32 / 2);
    }
    assert_eq!(set.attributes_count(), 0);
    assert!(set.memory_bytes() < 2_000 && freed.memory_bytes() < 2_000);
}
