//! Seeded fuzzing: malformed input must give an error and never a panic.

use pycluster_search::{Definition, IndexStats, Protocol, Scorer, info_reply};

use crate::definitions::EXAMPLES;
use crate::model::{Model, Query};
use crate::random::Random;
use crate::support::{Fixture, blob, pick, reparse, some, split};

const QUERY_TOKENS: &str = r#"( ) | - ~ @ : * % %% " ' \ { } [ ] ; , . $ => == != < >= ? w' =>{$weight: =>{$slop:
    =>[KNN @title: @body|title: @tag:{ @n:[ @n @g:[ @v @v:[VECTOR_RANGE $vector $word $empty ismissing(@tag) AS
    EF_RUNTIME run the ü 0 1 -1 1.5 1e999 inf -inf nan km 18446744073709551615 4294967296"#;

#[test]
fn mutated_queries_are_evaluated_or_rejected() {
    let mut random = Random::new(1);
    let mut fixture = Fixture::new(&Model::schema(true));
    (0..8).for_each(|key| Model::random(&mut random, true).store(&mut fixture, &key.to_string(), true));
    fixture.set_param("vector", blob(&[1.0, 2.0]));
    fixture.set_param("word", b"\xffrun\\");
    fixture.set_param("empty", "");
    let mut tokens = split(QUERY_TOKENS);
    tokens.extend([&b" "[..], b"\0", b"\x01", b"\xff", b"\xc3"]);
    let mut accepted = 0;
    for _ in 0..12_000 {
        let depth = random.below(3);
        let mut query = match random.below(4) {
            0 => some(&mut random, 8, |random| pick(random, &tokens)).concat(),
            1 => format!("({})=>[KNN 3 @v $vector AS d]=>{{$EPSILON: 1}}", Query::random(&mut random, 0))
                .into(),
            _ => Query::random(&mut random, depth).to_string().into(),
        };
        mutate(&mut random, &mut query, |random| pick(random, &tokens).to_vec());
        fixture.options.dialect = pick(&mut random, &[1, 2]);
        fixture.options.slop = pick(&mut random, &[None, None, Some(0), Some(u32::MAX)]);
        fixture.options.in_order = random.below(4) == 0;
        fixture.options.scorer = pick(&mut random, &[Scorer::Bm25Std, Scorer::TfIdf, Scorer::Bm25StdNorm]);
        match fixture.evaluate(&query) {
            Ok(matches) => {
                accepted += 1;
                assert!(matches.hits.iter().all(|hit| hit.score.is_finite()), "{}", query.escape_ascii());
                assert!(fixture.index.explain(&query, &fixture.options).is_ok(), "{}", query.escape_ascii());
            }
            Err(error) => assert!(!error.to_string().contains(['\r', '\n'])),
        }
    }
    assert!(accepted > 1_000, "only {accepted} queries reached evaluation");
}

#[test]
fn mutated_definitions_are_rejected_or_survive_a_round_trip() {
    let mut random = Random::new(2);
    let mut tokens: Vec<_> = EXAMPLES.into_iter().flat_map(split).collect();
    tokens.extend(split("0 -1 -0 1e-320 nan inf 18446744073709551615 $ $[ INT8 FLOAT64"));
    tokens.extend([&b""[..], b"\xff"]);
    let mut accepted = 0;
    for _ in 0..8_000 {
        let mut args = split(pick(&mut random, &EXAMPLES));
        mutate(&mut random, &mut args, |random| vec![pick(random, &tokens)]);
        let Ok(definition) = Definition::parse(&args) else { continue };
        accepted += 1;
        assert_eq!(reparse(&definition).as_ref(), Ok(&definition));
        let mut fixture = Fixture::with_definition(definition);
        let fields = ["t", "u", "n", "g", "v", "l", "s"].map(|name| (name, pick(&mut random, &tokens)));
        fixture.set_hash("key", &fields[..random.below(8)]);
        assert_eq!(fixture.hits("*").len(), fixture.index.len());
    }
    assert!(accepted > 300, "only {accepted} definitions were valid");
}

#[test]
fn corrupt_statistics_are_rejected_or_can_be_reported() {
    let mut random = Random::new(3);
    let mut fixture = Fixture::new(EXAMPLES[0]);
    fixture.set_hash("key", &[("n", "many")]);
    let mut accepted = 0;
    for _ in 0..3_000 {
        let mut bytes = fixture.index.stats().encode();
        mutate(&mut random, &mut bytes, |random| vec![pick(random, &[0, 1, 0xff]); random.below(3)]);
        if let Ok(mut stats) = IndexStats::decode(&bytes) {
            accepted += 1;
            stats.add(&stats.clone());
            info_reply(b"idx", fixture.index.definition(), &stats, Protocol::Resp2);
        }
    }
    assert!((100..2_900).contains(&accepted), "{accepted}");
}

/// Replaces one or two short ranges with a token or with nothing, and sometimes truncates the result.
fn mutate<T>(random: &mut Random, input: &mut Vec<T>, token: impl Fn(&mut Random) -> Vec<T>) {
    for _ in 0..=random.below(2) {
        let start = random.below(input.len() + 1);
        let end = input.len().min(start + random.below(3));
        input.splice(start..end, if random.below(4) == 0 { Vec::new() } else { token(random) });
    }
    if random.below(10) == 0 {
        input.truncate(random.below(input.len() + 1));
    }
}
