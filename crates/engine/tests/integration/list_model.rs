//! Model-based tests of lists against a vector.

use proptest::prelude::*;
use pycluster_memory::SlabAllocator;
use pycluster_store::collections::list::{End, Fill, List};

#[derive(Clone, Debug)]
enum Operation {
    Push { end: End, value: Vec<u8>, times: usize },
    Insert { index: usize, side: End, value: Vec<u8> },
    Replace { index: usize, value: Vec<u8> },
    RemoveRange { start: usize, count: usize },
    RemoveEqual { value: Vec<u8>, from: End, limit: usize },
    Settle,
    Duplicate,
}

fn end_strategy() -> impl Strategy<Value = End> {
    prop_oneof![Just(End::Left), Just(End::Right)]
}

fn value_strategy() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        4 => (0..40u32).prop_map(|number| number.to_string().into_bytes()),
        4 => prop::collection::vec(any::<u8>(), 0..20),
        2 => (100..2_000usize).prop_map(|length| vec![b'x'; length]),
        1 => (8_000..10_000usize).prop_map(|length| vec![b'y'; length]),
    ]
}

fn operations() -> impl Strategy<Value = Operation> {
    let index = 0..10_000usize;
    prop_oneof![
        6 => (end_strategy(), value_strategy(), 1..40usize).prop_map(|(end, value, times)| Operation::Push { end, value, times }),
        6 => (index.clone(), end_strategy(), value_strategy())
            .prop_map(|(index, side, value)| Operation::Insert { index, side, value }),
        4 => (index.clone(), value_strategy()).prop_map(|(index, value)| Operation::Replace { index, value }),
        3 => (index, 0..60usize).prop_map(|(start, count)| Operation::RemoveRange { start, count }),
        1 => (0..1_000usize, 0..3_000usize)
            .prop_map(|(start, count)| Operation::RemoveRange { start, count }),
        2 => (value_strategy(), end_strategy(), 0..5usize)
            .prop_map(|(value, from, limit)| Operation::RemoveEqual { value, from, limit }),
        1 => Just(Operation::Settle),
        1 => Just(Operation::Duplicate),
    ]
}

struct Harness {
    list: List,
    model: Vec<Vec<u8>>,
    slabs: SlabAllocator,
    fill: Fill,
}

impl Harness {
    fn apply(&mut self, operation: Operation) {
        let Self { list, model, slabs, fill } = self;
        match operation {
            Operation::Push { end, value, times } => {
                list.prepare_to_grow(*fill, value.len() * times, times);
                for number in 0..times {
                    let value = [value.as_slice(), number.to_string().as_bytes()].concat();
                    list.push(slabs, end, &value);
                    let at = if end == End::Left { 0 } else { model.len() };
                    model.insert(at, value);
                }
            }
            Operation::Insert { index, side, value } if !model.is_empty() => {
                let index = index % model.len();
                list.prepare_to_grow(*fill, value.len(), 1);
                list.insert(slabs, index, side, &value);
                model.insert(index + usize::from(side == End::Right), value);
            }
            Operation::Replace { index, value } if !model.is_empty() => {
                let index = index % model.len();
                list.prepare_to_grow(*fill, value.len(), 1);
                list.replace(slabs, index, &value);
                model[index] = value;
            }
            Operation::RemoveRange { start, count } if !model.is_empty() => {
                let start = start % model.len();
                let count = count.min(model.len() - start);
                let mut taken = list.remove_range(slabs, start, count);
                while !taken.free_step(slabs, 10) {}
                model.drain(start..start + count);
            }
            Operation::RemoveEqual { value, from, limit } => {
                let removed = list.remove_equal(slabs, &value, from, limit);
                let mut indexes: Vec<usize> =
                    (0..model.len()).filter(|index| model[*index] == value).collect();
                if from == End::Right {
                    indexes.reverse();
                }
                indexes.truncate(limit);
                assert_eq!(removed, indexes.len());
                indexes.sort_unstable();
                indexes.iter().rev().for_each(|index| drop(model.remove(*index)));
            }
            Operation::Settle => list.convert_after_shrinking(*fill),
            Operation::Duplicate => {
                let copy = list.duplicate(slabs);
                let mut old = std::mem::replace(list, copy);
                while !old.free_step(slabs, 100) {}
            }
            Operation::Insert { .. } | Operation::Replace { .. } | Operation::RemoveRange { .. } => {}
        }
    }

    fn check(&self) {
        let Self { list, model, .. } = self;
        assert_eq!(list.len(), model.len());
        let forwards: Vec<_> = list.iter(0, End::Right).map(|element| element.to_vec()).collect();
        assert_eq!(&forwards, model);
        if let Some(last) = model.len().checked_sub(1) {
            let mut backwards: Vec<_> = list.iter(last, End::Left).map(|element| element.to_vec()).collect();
            backwards.reverse();
            assert_eq!(&backwards, model);
        }
        for index in (0..model.len() + 2).step_by(1 + model.len() / 20) {
            assert_eq!(list.get(index).map(|element| element.to_vec()), model.get(index).cloned());
            let rest: Vec<_> = list.iter(index, End::Right).take(3).map(|element| element.to_vec()).collect();
            assert_eq!(rest, model.iter().skip(index).take(3).cloned().collect::<Vec<_>>());
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn list_matches_the_vector_model(
        operations in prop::collection::vec(operations(), 1..60),
        setting in prop::sample::select(vec![-2i64, -1, 1, 3, 20]),
    ) {
        let mut slabs = SlabAllocator::new();
        let list = List::from_encoded(&mut slabs, &[], 0);
        let mut harness = Harness { list, model: Vec::new(), slabs, fill: Fill::new(setting) };
        for operation in operations {
            harness.apply(operation);
            harness.check();
        }
        while !harness.list.free_step(&mut harness.slabs, 7) {}
        prop_assert_eq!(harness.slabs.allocated_bytes(), 0);
    }
}

#[test]
fn long_list_supports_indexing_insertion_and_removal_anywhere() {
    let mut slabs = SlabAllocator::new();
    let mut list = List::from_encoded(&mut slabs, &[], 0);
    list.prepare_to_grow(Fill::new(2), 1_000_000, 1_000);
    let count = 40_000;
    for number in 0..count {
        list.push(&mut slabs, End::Right, format!("element {number}").as_bytes());
    }
    let at = |list: &List, index| String::from_utf8(list.get(index).unwrap().to_vec()).unwrap();
    for index in (0..count).step_by(997) {
        assert_eq!(at(&list, index), format!("element {index}"));
    }
    let mut taken = list.remove_range(&mut slabs, 1_001, 30_000);
    assert!(taken.len() > 29_990 && list.len() == 10_000);
    assert_eq!((at(&list, 1_000), at(&list, 1_001)), ("element 1000".to_owned(), "element 31001".to_owned()));
    assert!(!taken.free_step(&mut slabs, 1_000));
    while !taken.free_step(&mut slabs, 1_000) {}
    // Insert before each element, so that nodes split and the directory's chunks split repeatedly.
    for number in 0..2_000 {
        list.insert(&mut slabs, number * 2 + 1, End::Left, b"new");
    }
    assert_eq!(
        (at(&list, 0), at(&list, 1), at(&list, 2)),
        ("element 0".into(), "new".into(), "element 1".into())
    );
    assert_eq!(list.remove_equal(&mut slabs, b"new", End::Right, usize::MAX), 2_000);
    assert_eq!(at(&list, 9_999), "element 39999");
    while !list.free_step(&mut slabs, 1_000) {}
    assert_eq!(slabs.allocated_bytes(), 0);
}
