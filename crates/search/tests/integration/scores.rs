//! Relevance scores.

use std::collections::BTreeMap;

use pycluster_search::Scorer;

use crate::random::Random;
use crate::support::{Fixture, pick, some};

#[test]
fn bm25_agrees_with_the_formula_after_updates_and_deletes() {
    const WORDS: [&str; 5] = ["w0", "w1", "w2", "w3", "w4"];
    let mut random = Random::new(1);
    let mut fixture = Fixture::new("SCHEMA title TEXT WEIGHT 3 body TEXT");
    // A word of the title counts three times, both in its frequency and in the document's length.
    let mut bags = BTreeMap::new();
    for _ in 0..200 {
        let [deleted, key] = [(); 2].map(|()| random.below(30).to_string());
        fixture.delete(&deleted);
        bags.remove(&deleted);
        let [title, body] = [2, 8].map(|count| some(&mut random, count, |random| pick(random, &WORDS)));
        fixture.set_hash(&key, &[("title", title.join(" ")), ("body", body.join(" "))]);
        bags.insert(key, [title.repeat(3), body].concat());

        let total = bags.len() as f64;
        let average_length = bags.values().map(Vec::len).sum::<usize>() as f64 / total;
        for (key, score) in fixture.hits("w0 | (w1)=>{$weight: 2}") {
            let term_score = |word| {
                let count = bags.values().filter(|bag| bag.contains(&word)).count() as f64;
                let frequency = bags[&key].iter().filter(|&&other| other == word).count() as f64;
                let saturation = 1.2 * (0.25 + 0.75 * bags[&key].len() as f64 / average_length);
                (1.0 + (total - count + 0.5) / (count + 0.5)).ln() * frequency * 2.2
                    / (frequency + saturation)
            };
            assert!((score - term_score("w0") - 2.0 * term_score("w1")).abs() < 1e-9);
        }
    }
}

/// A query with many matches is scored from the posting lists, and one with a single match from its record.
#[test]
fn score_does_not_depend_on_the_number_of_matches() {
    const WORDS: [&str; 6] = ["run", "runs", "running", "cache", "cached", "node"];
    let mut random = Random::new(2);
    let mut fixture =
        Fixture::new("SCORE_FIELD s SCHEMA title TEXT WEIGHT 0.1 body TEXT raw TEXT NOSTEM WEIGHT 3 tag TAG");
    for n in 0..1_800 {
        let mut texts =
            [2, 9, 2].map(|count| some(&mut random, count, |random| pick(random, &WORDS)).join(" "));
        texts[n % 3] += &" run".repeat(if n % 100 == 0 { 300 } else { 0 });
        let ([title, body, raw], tag, score) = (texts, (n % 2).to_string(), format!("0.{}", n % 10));
        let fields = [("title", title), ("body", body), ("raw", raw), ("tag", tag), ("s", score)];
        fixture.set_hash(&(n % 1_300).to_string(), &fields);
        fixture.delete(&random.below(10_000).to_string());
    }
    let queries = ["*", "running", "@title|raw:runs", "run cached @tag:{1}", "ru* ~node -cache"];
    for query in
        queries.into_iter().chain(["(node)=>{$weight: 0.3} | cache | @tag:{0}", "(run node) | cached"])
    {
        for scorer in ["BM25STD", "BM25STD.TANH", "DISMAX", "DOCSCORE"] {
            (fixture.options.scorer, fixture.options.in_keys) =
                (Scorer::parse(scorer.as_bytes()).unwrap(), None);
            for (key, score) in fixture.hits(query).into_iter().step_by(20) {
                fixture.options.in_keys = Some(vec![key.clone().into()]);
                assert_eq!(fixture.hits(query), [(key, score)], "{query} {scorer}");
            }
        }
    }
}

/// The expected values are those that redis-py's test suite expects of Redis.
#[test]
fn scorers_return_the_same_values_as_redis() {
    let mut fixture = Fixture::new("SCHEMA t TEXT");
    fixture.set_hash("1", &[("t", "The quick brown fox jumps over the lazy dog")]);
    let second = "Quick alice was beginning to get very tired of sitting by her quick sister on the bank, and of \
                  having nothing to do.";
    fixture.set_hash("2", &[("t", second)]);
    for (name, expected) in [
        ("BM25STD", 0.23),
        ("TFIDF", 1.0),
        ("TFIDF.DOCNORM", 0.142_857_142_857_142_85),
        ("BM25", 0.224_719_094_200_697_97),
        ("DISMAX", 2.0),
        ("DOCSCORE", 1.0),
    ] {
        fixture.options.scorer = Scorer::parse(name.as_bytes()).unwrap();
        let best = fixture.hits("quick").into_iter().map(|(_, score)| score).fold(0.0, f64::max);
        assert!((best - expected).abs() < if name == "BM25STD" { 0.05 } else { 1e-12 }, "{name}: {best}");
    }
}

#[test]
fn optional_clause_raises_the_score_of_the_documents_that_match_it() {
    let mut fixture = Fixture::new("SCHEMA t TEXT");
    fixture.set_hash("1", &[("t", "foo baz")]);
    fixture.set_hash("2", &[("t", "foo bar")]);
    fixture.options.scorer = Scorer::TfIdf;
    assert_eq!(fixture.hits("foo ~bar"), [("1".into(), 1.0), ("2".into(), 3.0)]);
}

#[test]
fn document_score_multiplies_the_text_score() {
    let mut fixture = Fixture::new("SCORE 0.5 SCORE_FIELD rank SCHEMA t TEXT");
    fixture.set_hash("default", &[("t", "foo")]);
    fixture.set_hash("ranked", &[("t", "foo"), ("rank", "0.125")]);
    fixture.options.scorer = Scorer::TfIdfDocNorm;
    assert_eq!(fixture.hits("foo"), [("default".into(), 0.5), ("ranked".into(), 0.125)]);
    fixture.options.scorer = Scorer::Bm25Std;
    let hits = fixture.hits("foo");
    assert_eq!(hits[0].1, 4.0 * hits[1].1);
}
