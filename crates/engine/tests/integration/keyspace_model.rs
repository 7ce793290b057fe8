//! Model-based test of the keyspace against a map with expiry times.

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::prelude::*;
use pycluster_store::keyspace::{EntryRef, Keys, Keyspace, NewExpiry, NewValue, Value};
use pycluster_testing::case_count;

#[derive(Clone, Debug)]
enum Operation {
    Set { key: u8, value: Vec<u8>, expiry: Option<i64>, keep: bool },
    SetLarge { key: u8, bytes: usize },
    SetInt { key: u8, value: i64 },
    ChangeInt { key: u8, value: i64 },
    Append { key: u8, value: Vec<u8> },
    WriteAt { key: u8, offset: usize, value: Vec<u8> },
    Remove { key: u8 },
    SetExpiry { key: u8, expiry: Option<i64> },
    Rename { from: u8, to: u8 },
    Copy { from: u8, to: u8 },
    Wait { ms: i64 },
    ExpireStep,
    Clear,
    Compress { is_enabled: bool, should_rotate: bool, steps: usize },
}

fn operations() -> impl Strategy<Value = Operation> {
    let key = 0..40u8;
    let value = prop_oneof![
        8 => prop::collection::vec(any::<u8>(), 0..40),
        1 => prop::collection::vec(any::<u8>(), 1_000..3_000),
        4 => (any::<u8>(), 30..400usize).prop_map(|(byte, length)| vec![byte; length]),
    ];
    let expiry = prop::option::of(0..2_000i64);
    let int = prop_oneof![any::<i64>(), -70_000..70_000i64];
    prop_oneof![
        8 => (key.clone(), value.clone(), expiry.clone(), any::<bool>())
            .prop_map(|(key, value, expiry, keep)| Operation::Set { key, value, expiry, keep }),
        1 => (key.clone(), 16_000..17_000usize).prop_map(|(key, bytes)| Operation::SetLarge { key, bytes }),
        2 => (key.clone(), int.clone()).prop_map(|(key, value)| Operation::SetInt { key, value }),
        2 => (key.clone(), int).prop_map(|(key, value)| Operation::ChangeInt { key, value }),
        3 => (key.clone(), value.clone()).prop_map(|(key, value)| Operation::Append { key, value }),
        2 => (key.clone(), 0..20_000usize, value).prop_map(|(key, offset, value)| Operation::WriteAt { key, offset, value }),
        3 => key.clone().prop_map(|key| Operation::Remove { key }),
        3 => (key.clone(), expiry).prop_map(|(key, expiry)| Operation::SetExpiry { key, expiry }),
        2 => (key.clone(), key.clone()).prop_map(|(from, to)| Operation::Rename { from, to }),
        2 => (key.clone(), key.clone()).prop_map(|(from, to)| Operation::Copy { from, to }),
        1 => (0..300i64).prop_map(|ms| Operation::Wait { ms }),
        1 => Just(Operation::ExpireStep),
        2 => (prop::bool::weighted(0.8), any::<bool>(), 0..80usize)
            .prop_map(|(is_enabled, should_rotate, steps)| Operation::Compress { is_enabled, should_rotate, steps }),
        1 => prop_oneof![19 => Just(Operation::ExpireStep), 1 => Just(Operation::Clear)],
    ]
}

/// Returns keys of all relevant lengths, several of which share a slot.
fn key_bytes(key: u8) -> Vec<u8> {
    match key {
        0 => Vec::new(),
        1..20 => format!("{{tag}}{key}").into_bytes(),
        20..30 => format!("key:{key}:{}", "x".repeat(usize::from(key) * 20)).into_bytes(),
        _ => format!("k{key}").into_bytes(),
    }
}

fn value_bytes(value: Value<'_>) -> Vec<u8> {
    match value {
        Value::Int(value) => value.to_string().into_bytes(),
        Value::Bytes { bytes, .. } => bytes.to_vec(),
        Value::Large(bytes) => bytes.to_vec(),
        Value::Compressed(frame) => frame.to_vec(),
    }
}

type Model = BTreeMap<Vec<u8>, (Vec<u8>, Option<i64>)>;

fn write_at(value: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let length = value.len().max(offset + bytes.len());
    value.resize(length, 0);
    value[offset..offset + bytes.len()].copy_from_slice(bytes);
}

fn apply_patches(keys: &mut Keys<'_>, model: &mut Model, operation: &Operation) {
    let now_ms = keys.now_ms;
    match operation {
        Operation::Set { key, value, expiry, keep } => {
            let bytes = key_bytes(*key);
            let old = model.get(&bytes).and_then(|(_, expiry)| *expiry);
            let (new_expiry, expires) = match expiry {
                _ if *keep => (NewExpiry::Keep, old),
                None => (NewExpiry::None, None),
                Some(after) => (NewExpiry::At(now_ms + 1 + after), Some(now_ms + 1 + after)),
            };
            let was_new = keys.set(&keys.hash_key(&bytes), NewValue::Bytes(value), new_expiry);
            let new_in_model = model.insert(bytes, (value.clone(), expires)).is_none();
            // A plain SET may overwrite a key that has expired but has not been removed yet.
            assert!(was_new == new_in_model || (new_in_model && !keep));
        }
        Operation::SetLarge { key, bytes } => {
            let value = Arc::new(vec![*key; *bytes]);
            let key = key_bytes(*key);
            keys.set(&keys.hash_key(&key), NewValue::Large(Arc::clone(&value)), NewExpiry::None);
            model.insert(key, (value.to_vec(), None));
        }
        Operation::SetInt { key, value } => {
            let key = key_bytes(*key);
            keys.set(&keys.hash_key(&key), NewValue::Int(*value), NewExpiry::None);
            model.insert(key, (value.to_string().into_bytes(), None));
        }
        Operation::ChangeInt { key, value } => {
            let key = key_bytes(*key);
            let hashed = keys.hash_key(&key);
            let is_int = matches!(keys.peek(&hashed).map(EntryRef::value), Some(Value::Int(_)));
            assert_eq!(keys.set_int_in_place(&hashed, *value), is_int);
            if is_int {
                model.get_mut(&key).expect("the model should have the key too").0 =
                    value.to_string().into_bytes();
            }
        }
        Operation::Append { key, value } => {
            let key = key_bytes(*key);
            let length = keys.append(&keys.hash_key(&key), value);
            let (model_value, _) = model.entry(key).or_default();
            model_value.extend_from_slice(value);
            assert_eq!(length, model_value.len());
        }
        Operation::WriteAt { key, offset, value } => {
            let key = key_bytes(*key);
            let length = keys.write_at(&keys.hash_key(&key), *offset, value);
            let (model_value, _) = model.entry(key).or_default();
            write_at(model_value, *offset, value);
            assert_eq!(length, model_value.len());
        }
        Operation::Remove { key } => {
            let key = key_bytes(*key);
            assert_eq!(keys.remove(&keys.hash_key(&key)), model.remove(&key).is_some());
        }
        Operation::SetExpiry { key, expiry } => {
            let key = key_bytes(*key);
            let expiry = expiry.map(|after| now_ms + 1 + after);
            let found = keys.set_expiry(&keys.hash_key(&key), expiry);
            assert_eq!(found, model.contains_key(&key));
            model.entry(key).and_modify(|(_, old)| *old = expiry);
        }
        Operation::Rename { from, to } => {
            let (from, to) = (key_bytes(*from), key_bytes(*to));
            let renamed = keys.rename(&keys.hash_key(&from), &keys.hash_key(&to));
            assert_eq!(renamed, model.contains_key(&from));
            if let Some(value) = model.remove(&from) {
                model.insert(to, value);
            }
        }
        Operation::Copy { from, to } => {
            let (from, to) = (key_bytes(*from), key_bytes(*to));
            let copied = keys.copy(&keys.hash_key(&from), keys.db, &keys.hash_key(&to));
            assert_eq!(copied, model.contains_key(&from));
            if let Some(value) = model.get(&from).cloned() {
                model.insert(to, value);
            }
        }
        Operation::Wait { .. } | Operation::ExpireStep => {
            keys.keyspace.expire_step(now_ms, || true);
            assert_eq!(keys.database().len(), model.len() as u64);
        }
        Operation::Compress { is_enabled, should_rotate, steps } => {
            keys.keyspace.set_compression(*is_enabled);
            if *should_rotate {
                keys.keyspace.request_dictionary_rotation();
            }
            (0..*steps).for_each(|_| _ = keys.keyspace.compression_step(|| false));
        }
        Operation::Clear => {
            keys.database_mut().clear();
            model.clear();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(case_count(400)))]

    #[test]
    fn keyspace_matches_the_map_model_with_expiry_and_compression(operations in prop::collection::vec(operations(), 1..120)) {
        let mut keyspace = Keyspace::new([1, 2, 3, 4], 2);
        let empty_bytes = keyspace.slab_bytes();
        let mut model = Model::new();
        let mut now_ms = 1_000_000;
        for operation in &operations {
            if let Operation::Wait { ms } = operation {
                now_ms += ms;
            }
            model.retain(|_, (_, expiry)| expiry.is_none_or(|expiry| expiry > now_ms));
            let mut keys = Keys::new(&mut keyspace, 1, now_ms, true);
            apply_patches(&mut keys, &mut model, operation);
            for (key, (value, expiry)) in &model {
                let hashed = keys.hash_key(key);
                let entry = keys.read(&hashed).expect("every key in the model should exist");
                prop_assert_eq!(entry.key(), &key[..]);
                prop_assert_eq!(value_bytes(entry.value()), value.clone());
                prop_assert_eq!(entry.expiry_ms(), *expiry);
            }
        }
        keyspace.expire_step(now_ms, || true);
        let volatile = model.values().filter(|(_, expiry)| expiry.is_some()).count() as u64;
        prop_assert_eq!(keyspace.database(1).volatile_len(), volatile);
        let mut scanned: Vec<Vec<u8>> = Vec::new();
        let mut cursor = 0;
        loop {
            cursor = keyspace.database(1).scan(cursor, 3, |entry| scanned.push(entry.key().to_vec()));
            if cursor == 0 {
                break;
            }
        }
        scanned.sort();
        prop_assert_eq!(scanned, model.keys().cloned().collect::<Vec<_>>());
        keyspace.clear_lazily(1);
        prop_assert_eq!(keyspace.total_len(), 0);
        while keyspace.free_step(7) {}
        prop_assert_eq!(keyspace.slab_bytes(), empty_bytes);
        prop_assert_eq!(keyspace.compression_status().totals, Default::default());
    }
}
