//! Scores that depend on the matches of all shards.

use super::Cluster;

/// Returns shards with equal term statistics, so that `BM25STD` is proportional to each document's factor.
fn ranked(shard_count: usize) -> Cluster {
    let mut cluster = Cluster::new(
        "SCORE_FIELD factor SCHEMA t TEXT n NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2",
        shard_count,
    );
    for (n, factor) in [0.125, 0.25, 0.5, 1.0].into_iter().enumerate() {
        cluster.set(n, &format!("k{n}"), &format!("t word n {n} factor {factor} v f32:{n}"));
    }
    cluster
}

#[test]
fn normalized_scores_are_relative_to_the_best_match_of_all_shards() {
    let knn = "`word=>[KNN 3 @v $q AS d]`";
    for (line, expected) in [
        ("SEARCH word NOCONTENT WITHSCORES", "[:4 k3 ,1 k2 ,0.5 k1 ,0.25 k0 ,0.125]"),
        ("SEARCH word NOCONTENT WITHSCORES SORTBY n LIMIT 0 1", "[:4 k0 ,0.125]"),
        ("SEARCH `@n:[0 0]` NOCONTENT WITHSCORES", "[:1 k0 ,0]"),
        (&format!("SEARCH {knn} NOCONTENT WITHSCORES LIMIT 0 1"), "[:3 k0 ,0.25]"),
        ("AGGREGATE word ADDSCORES FILTER @n<1", "[:1 {__score=0.125 n=0}]"),
        ("AGGREGATE word ADDSCORES SORTBY 2 @__score DESC MAX 2", "[:4 {__score=1} {__score=0.5}]"),
        ("AGGREGATE word ADDSCORES FILTER @__score>0.5", "[:1 {__score=1}]"),
        ("AGGREGATE word ADDSCORES APPLY @__score+1 AS __score LIMIT 0 1", "[:4 {__score=1.125}]"),
        ("AGGREGATE word ADDSCORES GROUPBY 0 REDUCE SUM 1 @__score AS s", "[:1 {s=1.875}]"),
        ("AGGREGATE word ADDSCORES GROUPBY 0 REDUCE COUNT 0 AS c", "[:1 {c=4}]"),
        (&format!("AGGREGATE {knn} ADDSCORES LIMIT 0 1"), "[:3 {d=0 __score=0.25}]"),
        (
            "HYBRID SEARCH word YIELD_SCORE_AS t VSIM @v $q COMBINE LINEAR 4 ALPHA 2 BETA 0 LIMIT 0 2",
            "{total_results=:4 results=[{t=1 __key=k3 __score=2} {t=0.5 __key=k2 __score=1}] warnings=[]}",
        ),
    ] {
        for shard_count in [1, 2, 4] {
            let reply = ranked(shard_count).query(&format!("{line} SCORER BM25STD.NORM PARAMS 2 q f32:0"));
            assert_eq!(reply, expected, "{line} on {shard_count} shards");
        }
    }
}
