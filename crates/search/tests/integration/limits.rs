//! Pathological queries and documents end with an error in bounded time, memory and stack.

use std::time::Duration;

use pycluster_search::{Budget, Error};

use crate::support::{Fixture, blob};

const SCHEMA: &str =
    "SCHEMA t TEXT NOSTEM tag TAG n NUMERIC g GEO v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";

/// Each document has its number in every field, and the word `all`.
fn numbered(count: u16) -> Fixture {
    let mut fixture = Fixture::new(SCHEMA);
    for n in 0..count {
        let fields =
            [("t", format!("all w{n}")), ("tag", format!("t{n}")), ("n", n.to_string()), ("g", "1,1".into())];
        let mut fields = fields.map(|(name, value)| (name, value.into_bytes())).to_vec();
        fields.push(("v", blob(&[n.into()])));
        fixture.set_hash(&n.to_string(), &fields);
    }
    fixture.set_param("vector", blob(&[0.0]));
    fixture
}

#[test]
fn deepest_query_fits_the_default_stack_and_deeper_ones_are_rejected() {
    let run = || {
        let mut fixture = numbered(2);
        for dialect in [1, 2] {
            fixture.options.dialect = dialect;
            let deepest = format!("{}w1{}", "(nope | all ".repeat(127), ")=>{$weight: 1e9}".repeat(127));
            assert_eq!(fixture.keys(&deepest), "1");
            assert!(fixture.hits(&deepest)[0].1.is_finite());
            assert!(fixture.index.explain(deepest.as_bytes(), &fixture.options).is_ok());
            for opener in ["(", "-", "~", "@t:", "-(all|"] {
                fixture.check_error(&format!("{}all", opener.repeat(100_000)), "nested at most 128");
            }
        }
    };
    std::thread::Builder::new().stack_size(2 << 20).spawn(run).unwrap().join().unwrap();
}

#[test]
fn oversized_queries_are_rejected() {
    let mut fixture = numbered(1);
    fixture.set_param("long", "x".repeat(400_000));
    for (query, error) in [
        ("x".repeat((1 << 20) + 1), "limited to 1048576 bytes"),
        ("$long $long $long".to_owned(), "limited to 1048576 bytes"),
        ("x ".repeat(33_000), "limited to 32768 clauses"),
        (format!("\"{}\"", "x ".repeat(33_000)), "limited to 32768 clauses"),
        (format!("@tag:{{{}x}}", "x|".repeat(33_000)), "limited to 32768 clauses"),
        (format!("w'{}'", "*x".repeat(200)), "limited to 256 bytes"),
        (format!("%{}%", "x".repeat(300)), "limited to 256 bytes"),
        ("%%%%x%%%%".to_owned(), "at most 3"),
        ("@v:[VECTOR_RANGE 1 $vector] ".repeat(33), "limited to 32 vector clauses"),
    ] {
        fixture.check_error(&query, error);
    }
}

#[test]
fn patterns_are_never_truncated_but_their_total_expansion_is_limited() {
    let fixture = numbered(1_000);
    assert_eq!(fixture.hits("w*").len(), 1_000);
    fixture.check_error(&"w* ".repeat(1_001), "expands to more than 1000000 terms");
}

#[test]
fn wildcard_does_not_backtrack_exponentially() {
    let mut fixture = Fixture::new(SCHEMA);
    fixture.set_hash("key", &[("t", "x".repeat(2_000))]);
    fixture.check(&[(&format!("w'{}y'", "*x".repeat(100)), "")]);
}

#[test]
fn huge_k_returns_all_documents() {
    assert_eq!(numbered(3).keys(&format!("*=>[KNN {} @v $vector]", usize::MAX)), "0 1 2");
}

/// An expired budget stops a query at its first check, which comes after a fixed amount of work.
#[test]
fn only_queries_that_read_much_of_the_index_check_their_deadline() {
    let mut fixture = numbered(5_000);
    fixture.options.needs_scores = false;
    let run = |query: &str| {
        let matches = fixture.index.evaluate(
            query.as_bytes(),
            &fixture.options,
            &fixture,
            &mut Budget::new(Duration::ZERO),
        );
        matches.map(|matches| matches.hits.len())
    };
    let wide = ["*", "-w1", "*zz*", "%%zz%%", "@tag:{*zz}", "@t:(all all)", "@n:[0 inf]", "@g:[1 1 5 km]"];
    for query in wide.into_iter().chain(["*=>[KNN 1 @v $vector]", "@v:[VECTOR_RANGE 0 $vector]"]) {
        assert_eq!(run(query), Err(Error::Timeout), "{query}");
    }
    for query in ["all @n:[0 inf] @g:[1 1 5 km] -w1 @tag:{t7}", "all w7", "@n:[7 7]"] {
        assert_eq!(run(query), Ok(1), "{query}");
    }
    assert_eq!(
        fixture.index.tag_values(b"tag", &fixture, &mut Budget::new(Duration::ZERO)),
        Err(Error::Timeout)
    );
}

#[test]
fn document_with_too_many_values_is_not_indexed() {
    let mut fixture = Fixture::new("ON JSON SCHEMA $.t AS t TEXT");
    fixture.set_json("key", r#"{"t":"word"}"#);
    fixture.set_json("key", &format!(r#"{{"t":[{}"word"]}}"#, r#""","#.repeat(170_000)));
    assert!(fixture.index.is_empty());
}

#[test]
fn json_paths_of_a_schema_share_one_work_limit() {
    let document = format!("{}{}", "[".repeat(30), "]".repeat(30));
    for (field_count, keys) in [(1, "j"), (1_024, "")] {
        let fields: String = (0..field_count).map(|n| format!(" $..*..*..*.x AS f{n} TAG")).collect();
        let mut fixture = Fixture::new(&format!("ON JSON SCHEMA{fields}"));
        fixture.set_json("j", &document);
        assert_eq!(fixture.keys("*"), keys);
    }
}
