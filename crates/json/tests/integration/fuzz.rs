//! Seeded fuzzing of the parsers of JSON, CBOR and paths.

use pycluster_json::edit::{self, Condition, NestedMatches};
use pycluster_json::{Document, Number, Path, PathBudget, ValueRef};

use crate::cbor::{EXAMPLES, from_hex};
use crate::{Rng, document, text_of};

const ROUNDS: usize = 20_000;
const DOCUMENTS: [&str; 3] = [
    r#"{"a":[1,-2.50,3e2,{"b":null}], "b" : {"a":"x\n\u00e9\ud83d\ude00é","":true,"\u0061":[]},"c":"^x"}"#,
    r#"[[],{},"\\","a string that is longer than the scanner's window, with \" and ]",0.000001,-0,false]"#,
    r#"{"long member name 1":18446744073709551616,"long member name 2":1E-400}"#,
];
const PATHS: [&str; 6] = [
    "$..a[0,-1,'b',1:3:2].*",
    r#"b["a"]"#,
    ".a[3].new",
    r#"$..[?(@.b == null || !(@ >= -2.5 && @ != "é") && $.c)]"#,
    r#"$.*[?(@ =~ '(?i)^X\n.+' || @ =~ $.c)]"#,
    r#"$[?@[?@ == {"b":null}]]..*"#,
];

/// Applies a few random edits to one of `seeds`, with bytes from another.
fn mutate(rng: &mut Rng, seeds: &[&[u8]]) -> Vec<u8> {
    let mut bytes = rng.choose(seeds).to_vec();
    for _ in 0..=rng.below(3) {
        let (donor, start) = (rng.choose(seeds), rng.below(bytes.len() + 1));
        let (end, from) = (bytes.len().min(start + rng.below(3)), rng.below(donor.len()));
        match rng.below(8) {
            0 => bytes.truncate(start),
            1 => bytes.insert(start, rng.below(256) as u8),
            _ => drop(bytes.splice(start..end, donor[from..].iter().copied().take(rng.below(5)))),
        }
    }
    bytes
}

/// Checks that the text is normalised and that every value in it can be read.
fn assert_valid(parsed: &Document) {
    fn read(value: ValueRef<'_>) {
        let children: Vec<_> = value.elements().chain(value.members().map(|(_, member)| member)).collect();
        assert_eq!(children.len(), value.child_count());
        assert_eq!(value.as_str().is_some(), value.kind().name() == "string");
        assert_eq!(value.as_f64().is_some(), ["integer", "number"].contains(&value.kind().name()));
        children.into_iter().for_each(read);
    }
    assert_eq!(text_of(&document(text_of(parsed))), text_of(parsed));
    read(parsed.root());
}

#[test]
fn mutated_json_is_rejected_or_normalised() {
    let (mut rng, seeds) = (Rng(1), DOCUMENTS.map(str::as_bytes));
    let accepted =
        (0..ROUNDS).filter_map(|_| Document::parse(&mutate(&mut rng, &seeds)).ok()).inspect(assert_valid);
    assert!(accepted.count() > ROUNDS / 20);
}

#[test]
fn mutated_cbor_is_rejected_or_normalised() {
    let (mut rng, seeds) = (Rng(2), EXAMPLES.map(|(hex, _)| from_hex(hex)));
    let seeds = seeds.each_ref().map(Vec::as_slice);
    let accepted =
        (0..ROUNDS).filter_map(|_| Document::from_cbor(&mutate(&mut rng, &seeds)).ok()).inspect(assert_valid);
    assert!(accepted.count() > ROUNDS / 50);
}

#[test]
fn mutated_paths_are_rejected_or_leave_a_valid_document() {
    let (mut rng, seeds, original) = (Rng(3), PATHS.map(str::as_bytes), document(DOCUMENTS[0]));
    let (root, value, mut changed_count) = (original.root(), document(r#"{"a":null,"z":[1]}"#), 0);
    for _ in 0..ROUNDS {
        let Ok(path) = Path::parse(&String::from_utf8_lossy(&mutate(&mut rng, &seeds))) else { continue };
        let patch = match rng.below(5) {
            0 => edit::delete(root, &path).map(|(patch, _)| patch),
            1 => edit::merge(root, &path, value.root(), NestedMatches::Merge)
                .map(|merged| merged.map(|merged| merged.patch).unwrap_or_default()),
            2 => edit::trim_arrays(root, &path, 1, -2).map(|(patch, _)| patch),
            3 => edit::pop_element(root, &path, 0).map(|(patch, _)| patch),
            _ => edit::set(root, &path, value.root(), Condition::Always, &mut PathBudget::default()),
        };
        if let Some(patch) = patch.ok().filter(|patch| !patch.is_empty()) {
            assert_valid(&patch.to_document(root));
            changed_count += 1;
        }
    }
    assert!(changed_count > ROUNDS / 50, "{changed_count}");
}

#[test]
fn decimals_that_are_copied_unparsed_have_their_shortest_spelling() {
    let mut rng = Rng(4);
    for _ in 0..ROUNDS {
        let mut digits = |count_max: usize| -> String {
            (0..=rng.below(count_max)).map(|_| rng.choose(&['0', '0', '0', '1', '5', '7', '9'])).collect()
        };
        let text = format!("{}.{}", digits(17).parse::<u64>().unwrap(), digits(12));
        let mut expected = Vec::new();
        Number::Float(text.parse().unwrap()).write_json(&mut expected);
        assert_eq!(text_of(&document(&text)).as_bytes(), expected, "{text}");
    }
}
