//! A large document's outline stays consistent with its text through any sequence of edits.

use pycluster_json::edit::{self, Condition, NestedMatches};
use pycluster_json::{EditError, Kind, Patch, PathBudget, ValueRef};

use crate::{Rng, document, path, text_of};

/// Generates a value of roughly `bytes` bytes.
fn generate(rng: &mut Rng, bytes: usize) -> String {
    let count = rng.choose(&[1, 2, 3, 40]);
    let mut children = |name: fn(usize) -> String| {
        (0..count)
            .map(|index| name(index) + &generate(rng, bytes * 3 / 4 / count))
            .collect::<Vec<_>>()
            .join(",")
    };
    match (bytes + count) % 5 {
        _ if bytes < 8 => (bytes * 37).to_string(),
        _ if bytes < 200 && count > 2 => format!("\"{}\"", "x".repeat(bytes)),
        0 => format!("\"{}\"", "],\\\"text".repeat(bytes / 8)),
        1 | 2 => format!("[{}]", children(|_| String::new())),
        _ => format!("{{{}}}", children(|index| format!("\"k{index}\":"))),
    }
}

/// Returns the path and the value at the end of a random descent.
fn descend<'a>(rng: &mut Rng, mut value: ValueRef<'a>) -> (String, ValueRef<'a>) {
    let mut text = "$".to_owned();
    while value.child_count() > 0 && rng.below(4) > 0 {
        let index = rng.below(value.child_count());
        let (step, child) = match value.members().nth(index) {
            Some((name, member)) => (format!(".{name}"), member),
            None => (format!("[{index}]"), value.elements().nth(index).unwrap()),
        };
        (text, value) = (text + &step, child);
    }
    (text, value)
}

fn plan_edit(rng: &mut Rng, root: ValueRef<'_>) -> Result<Patch, EditError> {
    let (target, found) = descend(rng, root);
    let bytes = rng.choose(&[1, 50, 700, 5_000, 12_000]) + rng.below(5);
    let (value, index) = (document(&generate(rng, bytes)), rng.below(found.child_count() + 1) as i64);
    let set = |text: &str| {
        edit::set(root, &path(text), value.root(), Condition::Always, &mut PathBudget::default())
    };
    let (here, name) = (path(&target), format!("k{}", rng.below(5)));
    match (found.kind(), rng.below(8)) {
        (_, 0) => set(&target),
        (_, 1) => Ok(edit::delete(root, &here)?.0),
        (Kind::Array, 2) => Ok(edit::trim_arrays(root, &here, rng.below(2) as i64, -1 - index / 4)?.0),
        (Kind::Array, 3) => Ok(edit::delete(root, &path(&format!("{target}[0,2,3,-1]")))?.0),
        (Kind::Array, _) => Ok(edit::insert_elements(root, &here, Some(index), &[value.root()])?.0),
        (Kind::Object, 2..5) => {
            let patch = document(&format!(r#"{{"k0":null,"k2":null,"{name}":{}}}"#, text_of(&value)));
            Ok(edit::merge(root, &here, patch.root(), NestedMatches::Merge)?.unwrap().patch)
        }
        (Kind::Object, _) => set(&format!("{target}.{name}")),
        _ => Ok(edit::append_string(root, &here, document(&format!("\"{}\"", "y".repeat(bytes))).root())?.0),
    }
}

/// Compares reads that use the outline with reads that scan the text.
fn assert_same_reads(rng: &mut Rng, outlined: ValueRef<'_>) {
    let scanned = ValueRef::from_normalized(outlined.as_json());
    let children = |value| {
        ValueRef::elements(value).chain(value.members().map(|(_, member)| member)).collect::<Vec<_>>()
    };
    let (actual, expected) = (children(outlined), children(scanned));
    assert_eq!((outlined.child_count(), actual.len()), (expected.len(), expected.len()));
    if outlined.kind() == Kind::Array {
        let index = rng.below(expected.len() + 1);
        let found = outlined.elements_from(index).next().map(|element| element.as_json().as_ptr_range());
        assert_eq!(found, expected.get(index).map(|element| element.as_json().as_ptr_range()));
    }
    for (actual, expected) in actual.into_iter().zip(expected) {
        assert_eq!(actual.as_json().as_ptr_range(), expected.as_json().as_ptr_range());
        if actual.as_json().len() > 1_000 {
            assert_same_reads(rng, actual);
        }
    }
}

#[test]
fn edits_in_place_match_a_rebuilt_document() {
    for seed in 1..=20 {
        let mut rng = Rng(seed * 7_919);
        let mut edited = document(&format!("[{}]", generate(&mut rng, 16_000 + seed as usize)));
        for _ in 0..40 {
            let patch = plan_edit(&mut rng, edited.root()).unwrap();
            let rebuilt = patch.to_document(edited.root());
            edited.apply(&patch);
            assert!(text_of(&edited) == text_of(&document(text_of(&rebuilt))), "seed {seed}");
            assert_same_reads(&mut rng, edited.root());
        }
    }
}

#[test]
fn repeated_insertions_keep_the_memory_overhead_low() {
    let item = document(r#""an element""#);
    for index in [None, Some(0), Some(100)] {
        let mut edited = document(&format!(r#"{{"log":[{}0]}}"#, "0,".repeat(100)));
        for _ in 0..1_500 {
            edited.apply(
                &edit::insert_elements(edited.root(), &path("$.log"), index, &[item.root()]).unwrap().0,
            );
        }
        assert!(edited.memory_bytes() < text_of(&edited).len() * 5 / 4, "{index:?}");
        assert_same_reads(&mut Rng(1), edited.root());
    }
}
