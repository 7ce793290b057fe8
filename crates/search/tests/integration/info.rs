//! The shape of `FT.INFO`, and the statistics behind it.

use pycluster_search::{IndexStats, Protocol, Reply, info_reply};

use crate::support::Fixture;

const SCHEMA: &str = "PREFIX 1 p: SCHEMA t AS title TEXT NOSTEM SORTABLE u TAG n NUMERIC v VECTOR HNSW 6 \
                      TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE";
const VECTOR: &str = "algorithm HNSW data_type FLOAT32 dim 2 distance_metric COSINE M 16 ef_construction 200 \
                      ef_runtime 10 epsilon 0.01";

#[test]
fn resp2_attributes_are_flat_arrays_that_end_with_flags() {
    let fixture = Fixture::new(SCHEMA);
    let expected = format!(
        "[[identifier t attribute title type TEXT WEIGHT 1.0 SORTABLE NOSTEM] \
         [identifier u attribute u type TAG SEPARATOR ,] [identifier n attribute n type NUMERIC] \
         [identifier v attribute v type VECTOR {VECTOR}]]"
    );
    assert_eq!(entry(&fixture, &fixture.index.stats(), Protocol::Resp2, "attributes"), expected);
}

#[test]
fn resp3_attributes_are_maps_with_a_list_of_flags() {
    let fixture = Fixture::new(SCHEMA);
    let expected = format!(
        "[{{identifier t attribute title type TEXT WEIGHT 1.0 flags [SORTABLE NOSTEM]}} \
         {{identifier u attribute u type TAG SEPARATOR , flags []}} {{identifier n attribute n type NUMERIC flags []}} \
         {{identifier v attribute v type VECTOR {VECTOR} flags []}}]"
    );
    assert_eq!(entry(&fixture, &fixture.index.stats(), Protocol::Resp3, "attributes"), expected);
}

#[test]
fn statistics_of_shards_are_summed() {
    let mut shards = [Fixture::new(SCHEMA), Fixture::new(SCHEMA)];
    shards[0].set_hash("p:1", &[("t", "one")]);
    shards[0].set_hash("p:2", &[("n", "many")]);
    shards[1].set_hash("p:3", &[("t", "three")]);
    let mut backfilling = shards[1].index.stats();
    (backfilling.is_indexing, backfilling.scanned_share) = (true, 0.25);
    let mut sum = IndexStats::default();
    for stats in [shards[0].index.stats(), backfilling] {
        assert_eq!(IndexStats::decode(&stats.encode()).as_ref(), Ok(&stats));
        sum.add(&stats);
    }
    let errors = "{indexing failures 1 last indexing error Invalid numeric value: 'many' last indexing error key p:2 \
                  background indexing status in progress}";
    for (name, expected) in [
        ("index_name", "idx"),
        ("index_definition", "{key_type HASH prefixes [p:] default_score 1.0 indexes_all false}"),
        ("num_docs", "2"),
        ("hash_indexing_failures", "1"),
        ("indexing", "1"),
        ("percent_indexed", "0.25"),
        ("Index Errors", errors),
    ] {
        assert_eq!(entry(&shards[0], &sum, Protocol::Resp3, name), expected);
    }
}

fn entry(fixture: &Fixture, stats: &IndexStats, protocol: Protocol, name: &str) -> String {
    let Reply::Map(pairs) = info_reply(b"idx", fixture.index.definition(), stats, protocol) else { panic!() };
    render(&pairs.iter().find(|(key, _)| render(key) == name).unwrap().1)
}

fn render(reply: &Reply) -> String {
    match reply {
        Reply::Integer(number) => number.to_string(),
        Reply::Double(number) => format!("{number:?}"),
        Reply::Simple(text) => (*text).to_owned(),
        Reply::Bulk(bytes) => String::from_utf8(bytes.clone()).unwrap(),
        Reply::Array(items) => format!("[{}]", items.iter().map(render).collect::<Vec<_>>().join(" ")),
        Reply::Map(pairs) => {
            let items: Vec<_> = pairs.iter().flat_map(|(key, value)| [render(key), render(value)]).collect();
            format!("{{{}}}", items.join(" "))
        }
        other => panic!("unexpected {other:?}"),
    }
}
