//! Model-based tests of hashes in every encoding, against a map with expiry times.

use std::collections::BTreeMap;

use proptest::prelude::*;
use pycluster_store::collections::{HashLimits, HashView, PackedHash};
use pycluster_store::keyspace::{
    CollectionEdit, Keys, Keyspace, NewExpiry, PackedCollection, Representation, ValueType,
};

const LIMITS: HashLimits = HashLimits { entries: 20, value_bytes: 64 };

#[derive(Clone, Debug)]
enum Operation {
    Put { fields: Vec<(u8, Vec<u8>)> },
    PutExpiring { field: u8, value: Vec<u8>, expiry: NewExpiry },
    Remove { fields: Vec<u8> },
    SetExpiry { field: u8, expiry_ms: Option<i64> },
    ExpireStep { budget: usize },
    Wait { ms: i64 },
    Copy,
    Clear,
}

fn operations() -> impl Strategy<Value = Operation> {
    let field = 0..60u8;
    let value = prop_oneof![
        20 => prop::collection::vec(any::<u8>(), 0..20),
        2 => prop::collection::vec(any::<u8>(), 60..70),
        1 => prop::collection::vec(any::<u8>(), 1_000..3_000),
    ];
    let at = (0..3_000i64).prop_map(NewExpiry::At);
    let expiry = prop_oneof![2 => at, 1 => Just(NewExpiry::Keep), 1 => Just(NewExpiry::None)];
    prop_oneof![
        8 => prop::collection::vec((field.clone(), value.clone()), 1..10)
            .prop_map(|fields| Operation::Put { fields }),
        1 => (field.clone(), value, expiry)
            .prop_map(|(field, value, expiry)| Operation::PutExpiring { field, value, expiry }),
        5 => prop::collection::vec(field.clone(), 1..10).prop_map(|fields| Operation::Remove { fields }),
        1 => (field, prop::option::of(0..3_000i64))
            .prop_map(|(field, expiry_ms)| Operation::SetExpiry { field, expiry_ms }),
        1 => (1..50usize).prop_map(|budget| Operation::ExpireStep { budget }),
        1 => (0..200i64).prop_map(|ms| Operation::Wait { ms }),
        1 => prop_oneof![4 => Just(Operation::Copy), 1 => Just(Operation::Clear)],
    ]
}

type Model = BTreeMap<Vec<u8>, (Vec<u8>, Option<i64>)>;

fn field_name(field: u8) -> Vec<u8> {
    format!("field:{field}:{}", "x".repeat(usize::from(field % 5) * 10)).into_bytes()
}

/// Returns the field from the model, unless it has expired.
fn live_field(model: &Model, name: &[u8], now_ms: i64) -> Option<(Vec<u8>, Option<i64>)> {
    model.get(name).filter(|(_, expiry_ms)| expiry_ms.is_none_or(|expiry_ms| expiry_ms > now_ms)).cloned()
}

fn apply_patches(keys: &mut Keys<'_>, model: &mut Model, operation: &Operation) {
    let now_ms = keys.now_ms;
    let key = keys.hash_key(b"hash");
    let mut edit = CollectionEdit::begin(keys, key, PackedHash::new).unwrap();
    match operation {
        Operation::Put { fields } => {
            for (field, value) in fields {
                let name = field_name(*field);
                let new = match edit.representation() {
                    Representation::Packed(hash) => hash.put(&name, value, &LIMITS),
                    Representation::Object(object) => {
                        let (hash, slabs) = object.expect_hash();
                        hash.put(slabs, &name, value, NewExpiry::None, &LIMITS, now_ms)
                    }
                };
                edit.convert_if_oversized();
                assert_eq!(new, live_field(model, &name, now_ms).is_none());
                model.insert(name, (value.clone(), None));
            }
        }
        Operation::PutExpiring { field, value, expiry } => {
            edit.convert_to_object();
            let name = field_name(*field);
            let Representation::Object(object) = edit.representation() else {
                panic!("the hash was promoted")
            };
            let (hash, slabs) = object.expect_hash();
            let new = hash.put(slabs, &name, value, *expiry, &LIMITS, now_ms);
            let old = live_field(model, &name, now_ms);
            assert_eq!(new, old.is_none());
            let expiry_ms = match expiry {
                NewExpiry::None => None,
                NewExpiry::Keep => old.and_then(|(_, expiry_ms)| expiry_ms),
                NewExpiry::At(expiry_ms) => Some(*expiry_ms),
            };
            model.insert(name, (value.clone(), expiry_ms));
        }
        Operation::Remove { fields } => {
            for field in fields {
                let name = field_name(*field);
                let removed = match edit.representation() {
                    Representation::Packed(hash) => hash.remove(&name),
                    Representation::Object(object) => {
                        let (hash, slabs) = object.expect_hash();
                        hash.remove(slabs, &name, now_ms)
                    }
                };
                assert_eq!(removed, live_field(model, &name, now_ms).is_some());
                if removed {
                    model.remove(&name);
                }
            }
        }
        Operation::SetExpiry { field, expiry_ms } => {
            edit.convert_to_object();
            let name = field_name(*field);
            let Representation::Object(object) = edit.representation() else {
                panic!("the hash was promoted")
            };
            let (hash, slabs) = object.expect_hash();
            let found = hash.set_expiry(slabs, &name, *expiry_ms, now_ms);
            assert_eq!(found, live_field(model, &name, now_ms).is_some());
            if found {
                model.entry(name).and_modify(|(_, expiry)| *expiry = *expiry_ms);
            }
        }
        Operation::ExpireStep { budget } => {
            if let Representation::Object(object) = edit.representation() {
                let (hash, slabs) = object.expect_hash();
                let (before, mut expired) = (hash.len(), 0);
                loop {
                    let step = hash.expire_step(slabs, now_ms, *budget);
                    expired += step.expired.len();
                    if step.finished && !hash.may_have_expired_fields(now_ms) {
                        break;
                    }
                }
                model.retain(|_, (_, expiry_ms)| expiry_ms.is_none_or(|expiry_ms| expiry_ms > now_ms));
                assert_eq!((hash.len(), expired), (model.len(), before - model.len()));
            }
        }
        Operation::Wait { .. } | Operation::Copy | Operation::Clear => {}
    }
    if edit.finish() {
        keys.remove(&key);
    }
    match operation {
        Operation::Wait { ms } => keys.now_ms += ms,
        Operation::Copy => {
            let other = keys.hash_key(b"copy");
            if keys.copy(&key, 0, &other) {
                keys.rename(&other, &key);
            }
        }
        Operation::Clear => {
            keys.remove(&key);
            model.clear();
        }
        _ => {}
    }
}

fn compare(keys: &mut Keys<'_>, model: &Model) -> Result<(), TestCaseError> {
    let now_ms = keys.now_ms;
    let key = keys.hash_key(b"hash");
    let Some(collection) = keys.collection(&key, ValueType::Hash).unwrap() else {
        prop_assert!(model.is_empty());
        return Ok(());
    };
    let hash = HashView::new(collection, now_ms);
    prop_assert_eq!(hash.len(), model.len());
    let expected: Vec<_> = model
        .keys()
        .filter_map(|name| {
            live_field(model, name, now_ms).map(|(value, expiry_ms)| (name.clone(), value, expiry_ms))
        })
        .collect();
    let owned = |field: pycluster_store::collections::Field<'_>| {
        (field.name.to_vec(), field.value.to_vec(), field.expiry_ms)
    };
    let mut listed: Vec<_> = hash.fields().map(owned).collect();
    listed.sort();
    prop_assert_eq!(&listed, &expected);
    let mut ranked: Vec<_> = (0..hash.len()).filter_map(|rank| hash.nth(rank)).map(owned).collect();
    ranked.sort();
    prop_assert_eq!(&ranked, &expected);
    let mut scanned = Vec::new();
    let mut cursor = 0;
    loop {
        cursor = hash.scan(cursor, 3, |field| scanned.push(owned(field)));
        if cursor == 0 {
            break;
        }
    }
    scanned.sort();
    prop_assert_eq!(&scanned, &expected);
    for (name, value, _) in &expected {
        prop_assert_eq!(hash.value(name), Some(value.as_slice()));
    }
    prop_assert_eq!(hash.value(b"none"), None);
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn hash_matches_the_map_model(operations in prop::collection::vec(operations(), 1..150)) {
        let mut keyspace = Keyspace::new([1, 2, 3, 4], 1);
        let mut model = Model::new();
        let mut now_ms = 0;
        for operation in &operations {
            let mut keys = Keys::new(&mut keyspace, 0, now_ms, true);
            apply_patches(&mut keys, &mut model, operation);
            compare(&mut keys, &model)?;
            now_ms = keys.now_ms;
        }
        let key = keyspace.hash_key(b"hash");
        Keys::new(&mut keyspace, 0, now_ms, true).remove(&key);
        while keyspace.free_step(7) {}
        prop_assert_eq!(keyspace.slab_bytes(), 0);
    }

    #[test]
    fn packed_hash_preserves_insertion_order(
        operations in prop::collection::vec((0..20u8, prop::option::of(prop::collection::vec(any::<u8>(), 0..5))), 0..60)
    ) {
        let mut hash = PackedHash::new();
        let mut model: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
        for (field, value) in operations {
            let name = field_name(field);
            let index = model.iter().position(|(other, _)| *other == name);
            match (value, index) {
                (Some(value), index) => {
                    prop_assert_eq!(hash.put(&name, &value, &LIMITS), index.is_none());
                    match index {
                        Some(index) => model[index].1 = value,
                        None => model.push((name, value)),
                    }
                }
                (None, index) => {
                    prop_assert_eq!(hash.remove(&name), index.is_some());
                    index.map(|index| model.remove(index));
                }
            }
        }
        let mut bytes = Vec::new();
        model.iter().flat_map(|(name, value)| [name, value]).for_each(|part| {
            pycluster_store::collections::packed::push(&mut bytes, part);
        });
        prop_assert_eq!(hash.bytes(), bytes);
    }
}

/// Allows at most 60 bytes of overhead per hash, in addition to its key, field names and
/// values.
#[test]
fn ten_field_hash_has_less_than_60_bytes_of_overhead() {
    let mut keyspace = Keyspace::new([1, 2, 3, 4], 1);
    let mut payload = 0;
    let hashes = 20_000;
    for number in 0..hashes {
        let name = format!("hash:{number:08}");
        let mut keys = Keys::new(&mut keyspace, 0, 0, true);
        let key = keys.hash_key(name.as_bytes());
        let mut edit = CollectionEdit::begin(&mut keys, key, PackedHash::new).unwrap();
        payload += name.len();
        for field in 0..10 {
            let (name, value) = (format!("field:{field}"), format!("value:{number}"));
            let Representation::Packed(hash) = edit.representation() else {
                panic!("a hash of ten fields should stay packed")
            };
            hash.put(name.as_bytes(), value.as_bytes(), &LIMITS);
            payload += name.len() + value.len();
        }
        assert!(!edit.finish());
    }
    let overhead = (keyspace.slab_bytes() as f64 - payload as f64) / f64::from(hashes);
    assert!(overhead < 60.0, "{overhead} bytes of overhead per hash");
}
