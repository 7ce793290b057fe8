//! Model-based tests of sets in every encoding, against a `BTreeSet`.

use std::collections::BTreeSet;

use proptest::prelude::*;
use pycluster_memory::SlabAllocator;
use pycluster_store::collections::{
    BuiltSet, Member, PackedSet, SetBuilder, SetEncoding, SetLimits, SetView, encoding_of,
};
use pycluster_store::keyspace::{CollectionEdit, KeyHasher, Keys, Keyspace, Representation, ValueType};

const LIMITS: SetLimits = SetLimits { intset_entries: 600, listpack_entries: 128, listpack_value_bytes: 64 };

#[derive(Clone, Debug)]
enum Operation {
    Add(Vec<Vec<u8>>),
    Remove(Vec<Vec<u8>>),
    Copy,
    Clear,
}

fn new_cluster_node() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        30 => (-500..500i64).prop_map(|number| number.to_string().into_bytes()),
        10 => (0..50u64).prop_map(|number| (number << 58).to_string().into_bytes()),
        3 => prop::collection::vec(any::<u8>(), 0..3),
        1 => (0..9u8).prop_map(|letter| vec![letter; 70]),
    ]
}

fn operations() -> impl Strategy<Value = Vec<Operation>> {
    let add = |member: BoxedStrategy<Vec<u8>>| prop::collection::vec(member, 1..60).prop_map(Operation::Add);
    let integers = (-2_000..2_000i64).prop_map(|number| number.to_string().into_bytes()).boxed();
    let either = prop_oneof![
        10 => add(new_cluster_node().boxed()),
        5 => prop::collection::vec(new_cluster_node(), 1..40).prop_map(Operation::Remove),
        1 => Just(Operation::Copy),
        1 => Just(Operation::Clear),
    ];
    let only_integers = prop_oneof![
        10 => add(integers.clone()),
        5 => prop::collection::vec(integers, 1..40).prop_map(Operation::Remove),
        1 => Just(Operation::Copy),
    ];
    prop_oneof![prop::collection::vec(either, 1..60), prop::collection::vec(only_integers, 1..60),]
}

fn apply_patches(keys: &mut Keys<'_>, model: &mut BTreeSet<Vec<u8>>, operation: &Operation) {
    let key = keys.hash_key(b"set");
    let mut edit = CollectionEdit::begin(keys, key, || PackedSet::new(SetEncoding::IntSet)).unwrap();
    match operation {
        Operation::Add(members) => {
            for member in members {
                let new = match edit.representation() {
                    Representation::Packed(set) => set.add(member, &LIMITS),
                    Representation::Object(object) => {
                        let (set, slabs) = object.expect_set();
                        set.add(slabs, member, &LIMITS)
                    }
                };
                edit.convert_if_oversized();
                assert_eq!(new, model.insert(member.clone()));
            }
        }
        Operation::Remove(members) => {
            for member in members {
                let removed = match edit.representation() {
                    Representation::Packed(set) => set.remove(member),
                    Representation::Object(object) => {
                        let (set, slabs) = object.expect_set();
                        set.remove(slabs, member)
                    }
                };
                assert_eq!(removed, model.remove(member));
            }
        }
        Operation::Copy | Operation::Clear => {}
    }
    if edit.finish() {
        keys.remove(&key);
    }
    match operation {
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

fn compare(keys: &mut Keys<'_>, model: &BTreeSet<Vec<u8>>) -> Result<(), TestCaseError> {
    let key = keys.hash_key(b"set");
    let Some(collection) = keys.collection(&key, ValueType::Set).unwrap() else {
        prop_assert!(model.is_empty());
        return Ok(());
    };
    let set = SetView::new(collection);
    prop_assert_eq!(set.len(), model.len());
    let owned = |member: Member<'_>| member.text(&mut itoa::Buffer::new()).to_vec();
    let listed: Vec<_> = set.members().map(owned).collect();
    prop_assert_eq!(&listed.iter().cloned().collect::<BTreeSet<_>>(), model);
    prop_assert_eq!(listed.len(), model.len());
    let ranked: BTreeSet<_> = (0..set.len()).filter_map(|rank| set.nth(rank)).map(owned).collect();
    prop_assert_eq!(&ranked, model);
    let mut scanned = BTreeSet::new();
    let mut cursor = 0;
    loop {
        cursor = set.scan(cursor, 5, |member| {
            scanned.insert(owned(member));
        });
        if cursor == 0 {
            break;
        }
    }
    prop_assert_eq!(&scanned, model);
    prop_assert!(set.members().all(|member| set.contains_member(member)));
    prop_assert!(model.iter().all(|member| set.contains(member)));
    prop_assert!(!set.contains(b"none") && !set.contains_member(Member::Int(77_777)));
    if encoding_of(collection) == SetEncoding::IntSet {
        prop_assert!(set.members().all(|member| member.as_integer().is_some()));
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn set_matches_the_btreeset_model(operations in operations()) {
        let mut keyspace = Keyspace::new([1, 2, 3, 4], 1);
        let mut keys = Keys::new(&mut keyspace, 0, 0, true);
        let mut model = BTreeSet::new();
        for operation in &operations {
            apply_patches(&mut keys, &mut model, operation);
            compare(&mut keys, &model)?;
        }
        let key = keys.hash_key(b"set");
        keys.remove(&key);
        while keyspace.free_step(7) {}
        prop_assert_eq!(keyspace.slab_bytes(), 0);
    }

    #[test]
    fn integer_only_set_converts_to_an_intset(
        numbers in prop::collection::btree_set(any::<i64>(), 1..900), other in any::<bool>()
    ) {
        let mut slabs = SlabAllocator::new();
        let hasher = KeyHasher::new([1, 2, 3, 4]);
        let mut set = SetBuilder::new(SetEncoding::ListPack, &hasher, LIMITS);
        let mut digits = itoa::Buffer::new();
        for number in numbers.iter().rev() {
            set.add(&mut slabs, Member::Text(digits.format(*number).as_bytes()));
        }
        if other {
            set.add(&mut slabs, Member::Text(b"01"));
        }
        set.try_convert_to_intset(&mut slabs);
        let set = set.build();
        prop_assert_eq!(set.view().len(), numbers.len() + usize::from(other));
        prop_assert!(numbers.iter().all(|number| set.view().contains_member(Member::Int(*number))));
        let encoding = match &set {
            BuiltSet::Packed(set) => set.encoding(),
            BuiltSet::Object(set) => set.encoding(),
        };
        prop_assert_eq!(encoding == SetEncoding::IntSet, !other && numbers.len() <= LIMITS.intset_entries);
        if let Some(mut object) = set.into_object() {
            object.free_step(&mut slabs, usize::MAX);
        }
        prop_assert_eq!(slabs.allocated_bytes(), 0);
    }

    #[test]
    fn removal_by_rank_preserves_the_order_of_remaining_members(
        numbers in prop::collection::btree_set(0..500i64, 1..60), text in any::<bool>(), picked in any::<u64>()
    ) {
        let mut set = PackedSet::new(if text { SetEncoding::ListPack } else { SetEncoding::IntSet });
        for number in &numbers {
            set.add(number.to_string().as_bytes(), &LIMITS);
        }
        let is_picked = |rank: usize| picked >> (rank % 64) & 1 == 1;
        let ranks: Vec<usize> = (0..numbers.len()).filter(|rank| is_picked(*rank)).collect();
        let mut taken = Vec::new();
        set.remove_at_ranks(&ranks, |member| taken.push(member.as_integer().unwrap()));
        let remaining: Vec<_> = set.view().members().map(|member| member.as_integer().unwrap()).collect();
        let (expected_taken, expected_remaining): (Vec<_>, Vec<_>) =
            numbers.iter().enumerate().partition(|(rank, _)| is_picked(*rank));
        prop_assert_eq!(taken, expected_taken.into_iter().map(|(_, number)| *number).collect::<Vec<_>>());
        prop_assert_eq!(remaining, expected_remaining.into_iter().map(|(_, number)| *number).collect::<Vec<_>>());
    }
}
