//! Errors, limits and fuzzing.

use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::properties::STEPS;
use super::{Cluster, parse, seeded, shop, split};
use crate::pipeline::order::SortKey;
use crate::pipeline::{Meter, Row, Table, Value};
use crate::{Budget, Command, Error, Partial, Protocol, Request};

#[test]
fn invalid_requests_name_their_fault() {
    let cluster = shop();
    let many = |text: &str| text.repeat(1_100);
    let distinct: String = (0..1_100).map(|index| format!(" f{index}")).collect();
    for (line, expected) in [
        ("AGGREGATE * HIGHLIGHT", "HIGHLIGHT is not supported"),
        ("SEARCH * HIGHLIGHT FIELDS 1 sizes", "Property `sizes` is not in schema"),
        ("SEARCH * WITHSCORES EXPLAINSCORE", "EXPLAINSCORE is not supported"),
        ("SEARCH * NONSENSE", "unsupported argument `NONSENSE`"),
        ("SEARCH * LIMIT 0 1000001", "LIMIT exceeds maximum of 1000000"),
        ("SEARCH * LIMIT -1 5", "Bad argument for LIMIT"),
        ("SEARCH * DIALECT 5", "DIALECT must be"),
        ("SEARCH * PARAMS 1 a", "pairs"),
        ("SEARCH * PARAMS 4 a 1 a 2", "Duplicate parameter `a`"),
        ("SEARCH * SORTBY sizes", "Property `sizes` not loaded nor in schema"),
        ("SEARCH * FILTER price 1 2]|*", "is not a number"),
        (&format!("SEARCH * RETURN 1100{distinct}"), "at most 1024 fields"),
        (&format!("SEARCH * {}", many("FILTER price 1 2 ")), "at most 256 filters"),
        ("AGGREGATE * LIMIT 5 0", "offset of LIMIT must be 0"),
        ("AGGREGATE * FILTER @sizes", "Property `sizes` not loaded nor in schema"),
        ("AGGREGATE * GROUPBY 1 @color SORTBY 1 @price", "`price` is not a key or a reducer"),
        ("AGGREGATE * GROUPBY 1 @color LOAD 1 @price", "LOAD must come before GROUPBY"),
        ("AGGREGATE * GROUPBY 2 @color @color", "more than once"),
        ("AGGREGATE * GROUPBY 0 REDUCE MEDIAN 1 @price", "unsupported reducer `MEDIAN`"),
        ("AGGREGATE * GROUPBY 0 REDUCE QUANTILE 2 @price 2", "from 0 to 1"),
        ("AGGREGATE * WITHCURSOR COUNT 0", "Bad argument for COUNT"),
        (&format!("AGGREGATE * LOAD 1100{distinct}"), "at most 1024 properties"),
        (&format!("AGGREGATE * {}", many("FILTER 1 ")), "at most 1024 steps"),
        (&format!("AGGREGATE * FILTER '{}'", "x".repeat(300_000)), "at most 256 KiB"),
        (
            &format!("AGGREGATE * {}", "APPLY format('%s%s',@title,@title) AS title ".repeat(40)),
            "at most 1 MiB",
        ),
        (&format!("AGGREGATE * {}", "LOAD 1 a ".repeat(17_000)), "at most 16384 times"),
        (&format!("AGGREGATE * SORTBY 17000 {}", "@price ".repeat(17_000)), "at most 16384 times"),
        (&format!("SEARCH * {}", "RETURN 1 a ".repeat(17_000)), "at most 16384 times"),
        ("AGGREGATE * FILTER @price>1", "consider using EXISTS if applicable for price"),
        ("AGGREGATE dress APPLY strlen(@price)", "argument of strlen(): expected a string"),
        ("HYBRID SEARCH shoes VSIM @price f32:0,0", "`price` is not one"),
        ("HYBRID SEARCH shoes VSIM @v f32:0,0 FILTER @price:[1", "offset 9, the end of the query"),
        ("HYBRID shoes", "expected SEARCH"),
        ("HYBRID SEARCH shoes", "needs a VSIM clause"),
        ("HYBRID SEARCH shoes VSIM @v $q", "No such parameter `q`"),
        ("HYBRID SEARCH shoes VSIM @v f32:0,0 KNN 0", "KNN needs the argument K"),
        ("HYBRID SEARCH shoes VSIM @v f32:0,0 COMBINE RRF 2 ALPHA 1", "argument `ALPHA`"),
        ("HYBRID SEARCH shoes VSIM @v f32:0,0 COMBINE LINEAR 2 ALPHA nan", "finite"),
        ("HYBRID SEARCH `*=>[KNN 1 @v $q]` VSIM @v $q PARAMS 2 q f32:0,0", "cannot contain a vector query"),
    ] {
        let reply = cluster.query(line);
        assert!(reply.starts_with("ERR") && reply.contains(expected), "{line:.80}: {reply:.200}");
    }
}

#[test]
fn huge_limit_allocates_only_for_existing_rows() {
    assert_eq!(shop().query(&format!("AGGREGATE * LIMIT 3 {}", usize::MAX)), "[:4 {}]");
    assert_eq!(shop().query("SEARCH * LIMIT 1000000 1000000"), "[:4]");
}

#[test]
fn oversized_result_fails_but_discarded_rows_do_not_count() {
    let mut cluster = Cluster::new("SCHEMA n NUMERIC", 1);
    (0..300).for_each(|n| cluster.set(0, &format!("k{n}"), &format!("n {n}")));
    let megabyte = format!(
        "APPLY '{}' AS s APPLY format('{}'{}) AS s",
        "x".repeat(1 << 17),
        "%s".repeat(8),
        ",@s".repeat(8)
    );
    let name = "x".repeat(1 << 20);
    for steps in [megabyte.clone(), format!("APPLY 1 AS {name}")] {
        assert!(cluster.query(&format!("AGGREGATE * {steps}")).contains("needs more than 256 MiB"));
    }
    let reply =
        cluster.query(&format!("AGGREGATE * {megabyte} SORTBY 2 @n DESC MAX 1 APPLY strlen(@s) AS s"));
    assert_eq!(reply, "[:300 {s=1048576 n=299}]");
}

#[test]
fn explosion_of_groups_stops_at_the_deadline() {
    let cluster = shop();
    let list = format!("split('{}')", "a,".repeat(1_000));
    let request = parse(&format!(
        "AGGREGATE dress APPLY {list} AS a APPLY @a AS b APPLY @a AS c APPLY @a AS d GROUPBY 4 a b c d"
    ));
    let (shard, mut budget) = (&cluster.0[0], Budget::new(Duration::from_millis(20)));
    assert_eq!(
        request.unwrap().run(&shard.index, shard, Protocol::Resp2, &mut budget).err(),
        Some(Error::Timeout)
    );
}

#[test]
fn json_paths_check_the_deadline_even_in_a_small_document() {
    let mut cluster = Cluster::new("ON JSON SCHEMA $..n AS n NUMERIC", 1);
    cluster.set(0, "j", r#"{"n":1}"#);
    for line in ["SEARCH * RETURN 1 n", "SEARCH * LIMIT 0 0 RETURN 1 $.n", "AGGREGATE * LOAD 1 $..*"] {
        let (shard, mut budget) = (&cluster.0[0], Budget::new(Duration::ZERO));
        let result = parse(line).unwrap().run(&shard.index, shard, Protocol::Resp2, &mut budget);
        assert_eq!(result.err(), Some(Error::Timeout), "{line}");
    }
}

#[test]
fn sort_of_a_few_large_values_checks_the_deadline() {
    let row = Row { values: vec![Value::Text(vec![b'x'; 1 << 20])], ..Row::default() };
    let (mut table, mut budget) = (Table { total: 2, rows: vec![row; 2] }, Budget::new(Duration::ZERO));
    let result = table.sort(&[SortKey { column: 0, is_descending: false }], 2, &mut Meter::new(&mut budget));
    assert_eq!(result, Err(Error::Timeout));
}

#[test]
fn timeout_zero_disables_the_limit() {
    let timeout = |line| parse(line).unwrap().timeout();
    assert_eq!(timeout("SEARCH *"), None);
    assert_eq!(timeout("SEARCH * TIMEOUT 0"), Some(Duration::MAX));
    assert_eq!(timeout("AGGREGATE * TIMEOUT 7"), Some(Duration::from_millis(7)));
}

#[test]
fn partial_of_another_version_or_request_is_rejected() {
    let request = parse("AGGREGATE * LOAD 1 title").unwrap();
    let partials = shop().partials(&parse("AGGREGATE *").unwrap()).unwrap();
    let mut encoded = partials[0].encode();
    encoded[0] += 1;
    assert!(Partial::decode(&encoded).is_err());
    assert!(request.merge(partials, Protocol::Resp2, &mut Budget::unlimited()).is_err());
}

/// Valid requests that the fuzzers mutate.
fn templates() -> Vec<String> {
    let parameters = "PARAMS 2 q f32:1,1 DIALECT 3";
    let mut lines = vec![
        format!("SEARCH `*=>[KNN 3 @v $q AS d]` RETURN 4 d title AS t SORTBY d DESC WITHSORTKEYS LIMIT 1 2 {parameters}"),
        "SEARCH shoes FILTER price 1 20 GEOFILTER place 1 50 2000 km INKEYS 1 p:1 INFIELDS 1 title SLOP 1 INORDER \
         LANGUAGE german SCORER BM25STD.TANH BM25STD_TANH_FACTOR 2 WITHSCORES TIMEOUT 5"
            .to_owned(),
        "SEARCH `red | sho*` HIGHLIGHT FIELDS 1 title TAGS < > SUMMARIZE FRAGS 2 LEN 3 SEPARATOR ;".to_owned(),
        "AGGREGATE * ADDSCORES LOAD * WITHCURSOR COUNT 1 MAXIDLE 10".to_owned(),
        format!(
            "HYBRID SEARCH red YIELD_SCORE_AS t VSIM @v $q KNN 2 K 2 FILTER 3 @color:{{red}} POLICY ADHOC \
             COMBINE RRF 4 WINDOW 3 CONSTANT 0 LOAD 1 @price SORTBY 1 @t LIMIT 0 3 {parameters}"
        ),
        format!("HYBRID SEARCH red VSIM @v $q RANGE 2 RADIUS 3 COMBINE LINEAR 2 ALPHA 1 {parameters}"),
    ];
    lines.extend(STEPS.map(|step| format!("AGGREGATE * LOAD 6 color AS t price AS n {step}")));
    lines
}

#[test]
fn fuzzing_templates_are_valid() {
    let cluster = shop();
    for line in templates() {
        assert!(!cluster.query(&line).starts_with("ERR"), "{line}: {}", cluster.query(&line));
    }
}

#[test]
fn mutated_arguments_give_a_reply_or_a_one_line_error() {
    let cluster = shop();
    let mut words: Vec<_> = templates().iter().flat_map(|line| split(line)).collect();
    words.extend(split("0 -1 18446744073709551615 1e999 nan `` `\r\n` @ $ $.. __score"));
    let edits = vec((any::<Index>(), 0..3, select(words)), 1..4);
    proptest!(seeded(3_000), |(line in select(templates()), edits in edits)| {
        let mut args = split(&line);
        let command = match &args.remove(0)[..] {
            b"SEARCH" => Command::Search,
            b"AGGREGATE" => Command::Aggregate,
            _ => Command::Hybrid,
        };
        for (index, edit, word) in edits {
            let index = index.index(args.len());
            match edit {
                0 => args[index] = word,
                1 => args.insert(index, word),
                _ => drop(args.remove(index)),
            }
        }
        let result = Request::parse(command, &args.iter().map(Vec::as_slice).collect::<Vec<_>>())
            .and_then(|request| request.merge(cluster.partials(&request)?, Protocol::Resp3, &mut Budget::unlimited()));
        prop_assert!(result.err().is_none_or(|error| !error.to_string().contains(['\r', '\n'])));
    });
}

#[test]
fn mutated_partials_are_rejected_or_merge_without_a_panic() {
    let cluster = shop();
    let requests: Vec<_> = templates().iter().map(|line| parse(line).unwrap()).collect();
    let partials: Vec<_> = requests.iter().map(|request| cluster.partials(request).unwrap()).collect();
    let edits = vec((any::<Index>(), prop_oneof![0..8u8, Just(0xff), Just(0x7f), any::<u8>()]), 1..4);
    proptest!(seeded(4_000), |(which in 0..requests.len(), edits in edits, cut: Index)| {
        let mut bytes = partials[which][0].encode();
        prop_assert!(Partial::decode(&bytes[..cut.index(bytes.len())]).is_err());
        for (index, byte) in edits {
            *index.get_mut(&mut bytes) = byte;
        }
        if let Ok(partial) = Partial::decode(&bytes) {
            prop_assert_eq!(Partial::decode(&partial.encode()).unwrap().encode(), partial.encode());
            let _ = requests[which].merge(vec![partial, partials[which][1].clone()], Protocol::Resp2, &mut Budget::unlimited());
        }
    });
}
