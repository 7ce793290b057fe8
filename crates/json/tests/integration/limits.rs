//! Pathological documents, paths and edits fail in bounded time and memory.

use pycluster_json::edit::{self, Condition, NestedMatches};
use pycluster_json::{DEPTH_MAX, Document, EditError, Path, PathBudget, PathError, Style, TooLarge, Writer};

use crate::{document, path};

fn nested(depth: usize) -> String {
    "[".repeat(depth) + &"]".repeat(depth)
}

#[test]
fn nesting_is_limited_in_text_and_in_edits() {
    for depth in [DEPTH_MAX + 1, 1_000_000] {
        assert_eq!(Document::parse(nested(depth).as_bytes()).unwrap_err().offset, DEPTH_MAX);
    }
    let target = document(r#"{"a":[0]}"#);
    for (depth, expected) in [(DEPTH_MAX - 2, None), (DEPTH_MAX - 1, Some(EditError::TooDeep))] {
        let (root, value, budget) = (target.root(), document(&nested(depth)), &mut PathBudget::default());
        assert_eq!(edit::set(root, &path("a[0]"), value.root(), Condition::Always, budget).err(), expected);
        assert_eq!(edit::merge(root, &path("a[0]"), value.root(), NestedMatches::Merge).err(), expected);
        assert_eq!(edit::insert_elements(root, &path("a"), None, &[value.root()]).err(), expected);
        let member = document(&nested(depth + 1));
        assert_eq!(edit::set(root, &path("b"), member.root(), Condition::Always, budget).err(), expected);
    }
}

#[test]
fn oversized_and_unsupported_paths_are_syntax_errors() {
    let regexes = format!("$[?{}@]", "@ =~ 'a' && ".repeat(33));
    let oversized =
        [".a".repeat(40_000), format!("$[?{}", "(".repeat(9_000)), format!("$[?{}", "!".repeat(9_000))];
    let others = [
        "",
        "$.",
        "$..",
        "$[",
        "$[::0]",
        "$[::-1]",
        "$[99999999999999999999]",
        "$.a.length()",
        "$[?(@ in [1])]",
    ];
    let nested_filters = format!("${}", "[?@".repeat(9_000));
    let generated = oversized.iter().chain([&regexes, &nested_filters]).map(String::as_str);
    for text in generated.chain(others).chain(["$[?(@ =~ '(a{999}){999}')]", "$[?(@.a + 1 > 2)]"]) {
        assert!(matches!(Path::parse(text), Err(PathError::Syntax { .. })), "{text:.30}");
    }
}

#[test]
fn paths_with_exponential_cost_are_stopped() {
    let deep = document(&nested(DEPTH_MAX));
    let select = |text: &str| path(text).select(deep.root()).map(|values| values.len());
    assert_eq!(select("$..*"), Ok(DEPTH_MAX - 1));
    let unions = path(&format!("${}", "[*,*,*,*]".repeat(40)));
    // Short values are cheap to visit, so the number of matches reaches its limit before the work does.
    assert_eq!(unions.select(document(&nested(20)).root()).err(), Some(PathError::TooManyMatches));
    assert_eq!(unions.select(deep.root()).err(), Some(PathError::TooExpensive));
    assert_eq!(select("$..[?$..[?$..[?$..[?$..x]]]]"), Err(PathError::TooExpensive));
}

#[test]
fn regular_expression_is_charged_before_it_runs() {
    let text = document(&format!("[\"{}\"]", "a".repeat(100_000)));
    assert_eq!(path("$[?@ =~ '(a?){50}b']").select(text.root()).err(), Some(PathError::TooExpensive));
    assert_eq!(path("$[?@ =~ '^a']").select(text.root()).unwrap().len(), 1);
}

#[test]
fn generated_text_is_limited() {
    let (array, value) =
        (document(&format!("[{}0]", "0,".repeat(999))), document(&format!("\"{}\"", "x".repeat(100_000))));
    let result =
        edit::set(array.root(), &path("$.*"), value.root(), Condition::Always, &mut PathBudget::default());
    assert_eq!(result.err(), Some(EditError::TooLarge));
    let style = Style { indent: &[b' '; 100], ..Style::default() };
    assert_eq!(Writer::new(style, 50_000).value(array.root()), Err(TooLarge));
}
