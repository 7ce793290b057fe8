//! The options that change the answers of an index, or that trade accuracy for speed.

use std::sync::Arc;

use super::{Cluster, parse, render, with_args};
use crate::{Definition, Index, IndexStats, Protocol, info_reply};

fn animals(options: &str) -> Cluster {
    let mut cluster = Cluster::new(&format!("{options} SCHEMA title TEXT WEIGHT 5 body TEXT"), 1);
    cluster.set(0, "k1", "title fox body `red hen`");
    cluster.set(0, "k2", "title hen body `fox fox old red`");
    cluster
}

#[test]
fn nofreqs_scores_each_term_once_and_without_the_weight_of_its_field() {
    let query = "SEARCH fox VERBATIM NOCONTENT WITHSCORES SCORER DISMAX";
    assert_eq!(animals("").query(query), "[:2 k1 ,5 k2 ,2]");
    assert_eq!(animals("NOFREQS").query(query), "[:2 k1 ,1 k2 ,1]");

    // This many matches are scored from the posting lists.
    let mut cluster = Cluster::new("NOFREQS SCHEMA t TEXT", 1);
    (0..200).for_each(|n| cluster.set(0, &format!("k{n}"), "t `fox fox`"));
    assert_eq!(cluster.query(&format!("{query} LIMIT 0 1")), "[:200 k0 ,1]");
}

#[test]
fn nofields_ignores_field_modifiers_and_nooffsets_ignores_positions() {
    for (option, query) in [
        ("NOFIELDS", "@title:fox"),
        ("NOFIELDS", "fox INFIELDS 1 title"),
        ("NOOFFSETS", r#"`"red hen"`"#),
        ("NOOFFSETS", "`red hen` SLOP 1"),
        ("NOOFFSETS", "`red hen` INORDER"),
    ] {
        let line = format!("SEARCH {query} NOCONTENT SCORER DOCSCORE");
        assert_eq!(animals("").query(&line), "[:1 k1]", "{query}");
        assert_eq!(animals(option).query(&line), "[:2 k1 k2]", "{query}");
    }
}

#[test]
fn storage_options_are_reported_as_in_redis_and_stored_as_in_earlier_releases() {
    let line = "NOOFFSETS MAXTEXTFIELDS NOFREQS NOFIELDS SCHEMA t TEXT";
    let definition = with_args(line, Definition::parse).unwrap();
    let info = render(&info_reply(b"idx", &definition, &IndexStats::default(), Protocol::Resp3));
    assert!(info.contains("index_options=[NOFREQS NOFIELDS NOOFFSETS NOHL MAXTEXTFIELDS]"), "{info}");
    let stored = String::from_utf8(definition.to_args().join(&b' ')).unwrap();
    assert!(stored.contains("english MAXTEXTFIELDS NOFIELDS NOFREQS NOOFFSETS SCHEMA"), "{stored}");
}

#[test]
fn summary_prefers_the_fragment_with_the_rarer_word() {
    let mut cluster = Cluster::new("SCHEMA t TEXT", 1);
    cluster.set(0, "k", &format!("t `cat dog {}lynx`", "x ".repeat(20)));
    let line = "SEARCH cat|dog|lynx INKEYS 1 k RETURN 1 t SUMMARIZE FRAGS 1 LEN 0 SEPARATOR ;";
    assert_eq!(cluster.query(line), "[:1 k {t=cat dog;}]");
    (0..20).for_each(|n| cluster.set(0, &format!("k{n}"), "t `cat dog`"));
    assert_eq!(cluster.query(line), "[:1 k {t=lynx;}]");
}

#[test]
fn brute_force_policy_finds_the_exact_neighbours_in_a_poor_graph() {
    let [exact, graph] = ["FLAT 6", "HNSW 12 M 2 EF_CONSTRUCTION 1 EF_RUNTIME 1"].map(|algorithm| {
        let schema = format!("SCHEMA v VECTOR {algorithm} TYPE FLOAT32 DIM 3 DISTANCE_METRIC L2");
        let mut cluster = Cluster::new(&schema, 1);
        for n in 0..3_000 {
            cluster.set(
                0,
                &format!("k{n}"),
                &format!("v f32:{},{},{}", n * 37 % 101, n * 53 % 103, n * 71 % 107),
            );
        }
        cluster
    });
    for line in [
        "SEARCH `*=>[KNN 5 @v $q HYBRID_POLICY ADHOC_BF AS d]` RETURN 1 d",
        "HYBRID SEARCH absent VSIM @v $q FILTER * POLICY ADHOC",
    ] {
        let line = format!("{line} PARAMS 2 q f32:50.13,50.29,50.41");
        assert!(!exact.query(&line).starts_with("ERR"), "{line}");
        assert_eq!(graph.query(&line), exact.query(&line));
    }
}

#[test]
fn nosort_removes_the_default_limit_of_hybrid() {
    let mut cluster = Cluster::new("SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2", 2);
    (0..15).for_each(|n| cluster.set(n, &format!("k{n}"), &format!("v f32:{n}")));
    for (options, count) in [("", 10), ("NOSORT", 15), ("NOSORT LIMIT 0 12", 12)] {
        let reply = cluster.query(&format!("HYBRID SEARCH * VSIM @v f32:0 {options}"));
        assert_eq!(reply.matches("__key").count(), count, "{options}");
    }
}

#[test]
fn index_before_an_alter_does_not_answer_for_an_added_alias() {
    let older = with_args("FILTER exists(@years) SCHEMA t TEXT", Definition::parse).unwrap();
    let altered =
        |field: &str| with_args(&format!("SCHEMA ADD {field}"), |args| older.altered(args)).unwrap();
    assert!(!altered("age AS years NUMERIC").extends(&older));
    let newer = altered("cost AS price NUMERIC");
    assert!(newer.extends(&older));
    let (newer, older) = (Index::new(Arc::new(newer)), Index::new(Arc::new(older)));
    for (line, expected) in [
        ("SEARCH * RETURN 1 price", true),
        ("AGGREGATE * LOAD 3 price AS p", true),
        ("AGGREGATE * LOAD * SORTBY 1 @price", true),
        ("SEARCH * RETURN 2 t cost", false),
    ] {
        assert_eq!(parse(line).unwrap().searches_added_field(&newer, &older), Ok(expected), "{line}");
    }
}
