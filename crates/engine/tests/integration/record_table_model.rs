//! Model-based tests of the record table against a map.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use pycluster_hashing::Rng;
use pycluster_memory::SlabAllocator;
use pycluster_store::collections::{Field, FieldRecord, MemberRecord, RecordTable};
use pycluster_store::keyspace::KeyHasher;

type Model = BTreeMap<Vec<u8>, (Vec<u8>, Option<i64>)>;

#[derive(Clone, Debug)]
enum Operation {
    Put { key: u16, value: Vec<u8>, expiry_ms: Option<i64> },
    InsertIfMissing { key: u16 },
    SetExpiry { key: u16, expiry_ms: Option<i64> },
    Remove { key: u16 },
    Duplicate,
    FreeSome { budget: usize },
}

fn operations() -> impl Strategy<Value = Operation> {
    let key = 0..2_000u16;
    let expiry_ms = prop::option::of(any::<i64>());
    let value = prop_oneof![
        9 => prop::collection::vec(any::<u8>(), 0..20),
        1 => prop::collection::vec(any::<u8>(), 200..300),
    ];
    prop_oneof![
        12 => (key.clone(), value, expiry_ms.clone())
            .prop_map(|(key, value, expiry_ms)| Operation::Put { key, value, expiry_ms }),
        4 => key.clone().prop_map(|key| Operation::InsertIfMissing { key }),
        3 => (key.clone(), expiry_ms).prop_map(|(key, expiry_ms)| Operation::SetExpiry { key, expiry_ms }),
        3 => key.prop_map(|key| Operation::Remove { key }),
        1 => prop_oneof![
            9 => Just(Operation::Duplicate),
            1 => (0..2_000usize).prop_map(|budget| Operation::FreeSome { budget }),
        ],
    ]
}

fn key_bytes(key: u16) -> Vec<u8> {
    format!("field:{key}:{}", "x".repeat(usize::from(key % 7) * 50)).into_bytes()
}

fn contents(table: &RecordTable<FieldRecord>) -> Model {
    table.iter().map(|field| (field.name.to_vec(), (field.value.to_vec(), field.expiry_ms))).collect()
}

fn apply_patches(
    table: &mut RecordTable<FieldRecord>,
    slabs: &mut SlabAllocator,
    model: &mut Model,
    operation: &Operation,
) {
    match operation {
        Operation::Put { key, value, expiry_ms } => {
            let name = key_bytes(*key);
            let new = table.put(slabs, Field { name: &name, value, expiry_ms: *expiry_ms });
            assert_eq!(new, model.insert(name, (value.clone(), *expiry_ms)).is_none());
        }
        Operation::InsertIfMissing { key } => {
            let name = key_bytes(*key);
            let new = table.insert_if_missing(slabs, Field { name: &name, value: b"v", expiry_ms: None });
            assert_eq!(new, !model.contains_key(&name));
            model.entry(name).or_insert((b"v".to_vec(), None));
        }
        Operation::SetExpiry { key, expiry_ms } => {
            let name = key_bytes(*key);
            let found = table.modify(slabs, &name, |field| field.expiry_ms = *expiry_ms);
            assert_eq!(found, model.get_mut(&name).map(|(_, expiry)| *expiry = *expiry_ms).is_some());
        }
        Operation::Remove { key } => {
            let name = key_bytes(*key);
            let value = table.remove_with(slabs, &name, |field| (field.value.to_vec(), field.expiry_ms));
            assert_eq!(value, model.remove(&name));
        }
        Operation::Duplicate => {
            let copy = table.duplicate(slabs);
            let mut old = std::mem::replace(table, copy);
            assert!(old.free_step(slabs, usize::MAX));
        }
        Operation::FreeSome { budget } => {
            assert_eq!(table.free_step(slabs, *budget), *budget >= model.len());
            assert_eq!(table.len(), model.len().saturating_sub(*budget));
            *model = contents(table);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn table_matches_the_map_model(operations in prop::collection::vec(operations(), 1..3_000)) {
        let mut slabs = SlabAllocator::new();
        let mut table = RecordTable::<FieldRecord>::new(&KeyHasher::new([1, 2, 3, 4]));
        let mut model = Model::new();
        let mut rng = Rng::from_seed(1);
        for operation in &operations {
            apply_patches(&mut table, &mut slabs, &mut model, operation);
            prop_assert_eq!(table.len(), model.len());
            prop_assert_eq!(table.is_empty(), model.is_empty());
            let random = table.random(&mut rng).map(|field| field.name.to_vec());
            prop_assert_eq!(random.is_none(), model.is_empty());
            if let Some(name) = random {
                prop_assert!(model.contains_key(&name));
            }
        }
        prop_assert_eq!(contents(&table), model.clone());
        let volatile: BTreeSet<_> =
            model.iter().filter(|(_, (_, expiry))| expiry.is_some()).map(|(name, _)| name.clone()).collect();
        prop_assert_eq!(table.volatile_len(), volatile.len());
        let mut seen = BTreeSet::new();
        table.scan_volatile(0, usize::MAX, |field| { seen.insert(field.name.to_vec()); });
        prop_assert_eq!(seen, volatile);
        for (name, (value, expiry_ms)) in &model {
            prop_assert_eq!(table.find(name), Some(Field { name, value, expiry_ms: *expiry_ms }));
        }
        // Segments with more than 256 cells are allocated outside the slabs, but count towards the table's
        // memory.
        prop_assert!(table.memory_bytes() as u64 >= slabs.allocated_bytes());
        prop_assert!(table.free_step(&mut slabs, usize::MAX));
        prop_assert_eq!(table.memory_bytes(), size_of_val(&table));
        prop_assert_eq!(slabs.allocated_bytes(), 0);
    }

    #[test]
    fn scan_returns_every_member_present_for_its_whole_duration(
        stable_members in prop::collection::btree_set(0..20_000u32, 1..1_500),
        changes in prop::collection::vec((0..20_000u32, any::<bool>()), 0..4_000),
        count in 1..50usize,
    ) {
        let mut slabs = SlabAllocator::new();
        let mut table = RecordTable::<MemberRecord>::new(&KeyHasher::new([1, 2, 3, 4]));
        for member in &stable_members {
            table.insert(&mut slabs, member.to_string().as_bytes());
        }
        let mut changes = changes.iter().filter(|(member, _)| !stable_members.contains(member));
        let mut seen = BTreeSet::new();
        let mut cursor = 0;
        loop {
            cursor = table.scan(cursor, count, |member| { seen.insert(member.to_vec()); });
            if cursor == 0 {
                break;
            }
            for (member, added) in changes.by_ref().take(100) {
                let member = member.to_string();
                if *added {
                    table.insert_if_missing(&mut slabs, member.as_bytes());
                } else {
                    table.remove(&mut slabs, member.as_bytes());
                }
            }
        }
        for member in &stable_members {
            prop_assert!(seen.contains(member.to_string().as_bytes()));
        }
        table.free_step(&mut slabs, usize::MAX);
    }
}

/// Allows at most 20 bytes of overhead per set member.
#[test]
fn per_member_overhead_is_below_20_bytes_in_a_large_table() {
    let mut slabs = SlabAllocator::new();
    let mut table = RecordTable::<MemberRecord>::new(&KeyHasher::new([1, 2, 3, 4]));
    let mut payload = 0;
    for number in 0..1_000_000 {
        let member = format!("member:{number:08}");
        payload += member.len();
        table.insert(&mut slabs, member.as_bytes());
    }
    let overhead = (table.memory_bytes() - payload) as f64 / 1e6;
    assert!(overhead < 20.0, "{overhead} bytes of overhead per member");
    assert!(table.free_step(&mut slabs, usize::MAX));
}
