//! Reply shapes and the meaning of each option.

use super::{Cluster, shop};
use crate::Protocol;

#[track_caller]
fn check(cluster: &Cluster, cases: &[(&str, &str)]) {
    for (line, expected) in cases {
        assert_eq!(cluster.query(line), *expected, "{line}");
    }
}

#[test]
fn search_sorts_pages_and_projects() {
    check(
        &shop(),
        &[
            ("SEARCH * NOCONTENT SCORER DOCSCORE", "[:4 p:1 p:2 p:9 p:10]"),
            ("SEARCH * LIMIT 0 0", "[:4]"),
            ("SEARCH * RETURN 0 SORTBY price DESC", "[:4 p:9 p:1 p:2 p:10]"),
            ("SEARCH * RETURN 0 SORTBY price LIMIT 2 10000", "[:4 p:9 p:10]"),
            ("SEARCH @color:{blue} RETURN 6 price sizes AS s price nothing", "[:1 p:2 {price=2.50 s=39}]"),
            ("SEARCH shoes RETURN 0 SORTBY price WITHSORTKEYS", "[:2 p:2 #2.5 p:1 #10]"),
            (
                "SEARCH dress NOCONTENT SORTBY color WITHSORTKEYS WITHSCORES SCORER DOCSCORE",
                "[:1 p:9 ,1 $red]",
            ),
            ("SEARCH * NOCONTENT FILTER price (10 +inf", "[:1 p:9]"),
            ("SEARCH * NOCONTENT GEOFILTER place 13 52 100 km", "[:1 p:1]"),
            ("SEARCH shoes NOCONTENT INKEYS 2 p:2 p:9", "[:1 p:2]"),
            ("SEARCH shoe NOCONTENT VERBATIM", "[:0]"),
            ("SEARCH @color:{$c} NOCONTENT PARAMS 2 c blue DIALECT 2", "[:1 p:2]"),
        ],
    );
}

#[test]
fn knn_selects_the_nearest_of_all_shards_before_other_steps() {
    let knn = "`*=>[KNN 2 @v $q AS d]` PARAMS 2 q f32:2.25,0 DIALECT 2";
    check(
        &shop(),
        &[
            (&format!("SEARCH {knn} RETURN 1 d"), "[:2 p:9 {d=0.0625} p:10 {d=0.5625}]"),
            (&format!("SEARCH {knn} NOCONTENT SORTBY price LIMIT 0 1"), "[:2 p:9]"),
            (&format!("SEARCH {knn} NOCONTENT SORTBY d DESC LIMIT 0 1"), "[:2 p:10]"),
            (&format!("AGGREGATE {knn} FILTER exists(@price)"), "[:1 {d=0.0625 price=30}]"),
            (
                &format!("AGGREGATE {knn} GROUPBY 1 @color REDUCE AVG 1 d AS mean"),
                "[:1 {color=red mean=0.3125}]",
            ),
        ],
    );
}

#[test]
fn resp3_replies_are_maps() {
    let query = |line| shop().query_with(line, Protocol::Resp3);
    assert_eq!(
        query("SEARCH dress RETURN 1 color WITHSCORES SCORER DOCSCORE SORTBY price WITHSORTKEYS"),
        "{attributes=[] format=STRING results=[{id=p:9 score=,1 sortkey=#30 extra_attributes={color=red} values=[]}] \
         total_results=:1 warning=[]}"
    );
    assert_eq!(
        query("AGGREGATE dress LOAD 1 @__key"),
        "{attributes=[] format=STRING results=[{extra_attributes={__key=p:9} values=[]}] total_results=:1 warning=[]}"
    );
}

#[test]
fn json_values_are_scalars_in_dialect_2_and_arrays_in_dialect_3() {
    let mut cluster = Cluster::new("ON JSON SCHEMA $.tags[*] AS tag TAG $.n AS n NUMERIC", 1);
    let text = r#"{"tags":["a","b"],"n":1712345678.123456,"ok":true,"none":null}"#;
    cluster.set(0, "j", text);
    let fields = "RETURN 6 tag n $.tags $.ok $.none $.absent";
    check(
        &cluster,
        &[
            ("SEARCH * DIALECT 2", &format!("[:1 j {{$={text}}}]")),
            ("SEARCH * SORTBY tag DIALECT 3", &format!(r#"[:1 j {{tag=["a","b"] $=[{text}]}}]"#)),
            (
                &format!("SEARCH * {fields} DIALECT 2"),
                r#"[:1 j {tag=a n=1712345678.123456 $.tags=["a","b"] $.ok=1 $.none=nil}]"#,
            ),
            (
                &format!("SEARCH * {fields} DIALECT 3"),
                r#"[:1 j {tag=["a","b"] n=[1712345678.123456] $.tags=[["a","b"]] $.ok=[true] $.none=[null]}]"#,
            ),
            ("AGGREGATE * LOAD 3 $.n AS m APPLY upper(@tag) AS t", "[:1 {m=1712345678.12 tag=a t=A}]"),
            ("AGGREGATE * APPLY upper(@tag) AS t DIALECT 3", r#"[:1 {tag=["a","b"] t=A}]"#),
        ],
    );
}

#[test]
fn aggregate_runs_its_steps_in_order() {
    check(
        &shop(),
        &[
            ("AGGREGATE shoes", "[:2 {} {}]"),
            ("AGGREGATE dress ADDSCORES SCORER DOCSCORE", "[:1 {__score=1}]"),
            (
                "AGGREGATE * FILTER exists(@price) APPLY @price/3 AS third FILTER `@third > 3`",
                "[:2 {price=10 third=3.33333333333} {price=30 third=10}]",
            ),
            (
                "AGGREGATE * LOAD 3 __key AS k SORTBY 4 @color DESC @price DESC MAX 2",
                "[:4 {k=p:9 color=red price=30} {k=p:1 color=red price=10}]",
            ),
            ("AGGREGATE * LIMIT 1 1 SORTBY 1 @price", "[:4 {price=10}]"),
            ("AGGREGATE * SORTBY 1 @price MAX 1 LIMIT 1 2", "[:4 {price=10} {price=30}]"),
            ("AGGREGATE * LIMIT 1 2 SORTBY 1 @price MAX 1", "[:4 {price=10}]"),
            ("AGGREGATE * SORTBY 1 @price LIMIT 0 2 FILTER @price>5", "[:1 {price=10}]"),
            (
                "AGGREGATE * SORTBY 1 @price MAX 2 GROUPBY 0 REDUCE SUM 1 @price",
                "[:1 {__generated_aliassumprice=12.5}]",
            ),
            (
                "AGGREGATE * LOAD 1 sizes APPLY case(exists(@sizes),split(@sizes),NULL) AS size GROUPBY 1 @size REDUCE COUNT 0 AS n",
                "[:3 {size=38 n=1} {size=39 n=2} {size=nil n=2}]",
            ),
            (
                "AGGREGATE * GROUPBY 1 @color REDUCE COUNT 0 AS n APPLY @n*2 AS m GROUPBY 0 REDUCE TOLIST 1 m AS all",
                "[:1 {all=[2 6]}]",
            ),
        ],
    );
}

#[test]
fn nan_sorts_after_numbers_and_before_absent_values_in_both_directions() {
    let root = "AGGREGATE * APPLY case(exists(@price),floor(sqrt(@price-5)),NULL) AS r";
    let sorted = |direction| format!("{root} SORTBY 2 @r {direction} APPLY 0 AS price");
    let mean = "AGGREGATE * GROUPBY 1 @title REDUCE AVG 1 @price AS m SORTBY 2 @m DESC MAX 1";
    check(
        &shop(),
        &[
            (&sorted("ASC"), "[:4 {price=0 r=2} {price=0 r=5} {price=0 r=nan} {price=0 r=nil}]"),
            (&sorted("DESC"), "[:4 {price=0 r=5} {price=0 r=2} {price=0 r=nan} {price=0 r=nil}]"),
            (mean, "[:4 {title=red dress m=30}]"),
            (&format!("{root} GROUPBY 0 REDUCE MAX 1 @r AS m"), "[:1 {m=5}]"),
            (&format!("{root} GROUPBY 0 REDUCE QUANTILE 2 @r 1 AS m"), "[:1 {m=5}]"),
            (&format!("{root} GROUPBY 0 REDUCE FIRST_VALUE 4 @price BY @r DESC AS m"), "[:1 {m=30}]"),
        ],
    );
}

#[test]
fn groupby_uses_the_first_json_value_unless_the_array_is_split() {
    let mut cluster = Cluster::new("ON JSON SCHEMA $.t[*] AS t TAG $.t AS array TAG", 1);
    cluster.set(0, "j", r#"{"t":["a","b"]}"#);
    check(
        &cluster,
        &[
            ("AGGREGATE * GROUPBY 1 @t", "[:1 {t=a}]"),
            ("AGGREGATE * GROUPBY 1 @t DIALECT 3", "[:1 {t=a}]"),
            ("AGGREGATE * GROUPBY 1 @array DIALECT 2", r#"[:1 {array=["a","b"]}]"#),
            ("AGGREGATE * GROUPBY 1 @array DIALECT 3", "[:1 {array=a}]"),
            (
                r#"AGGREGATE * LOAD 3 $.t AS all APPLY `split(@all, ',', '[]"')` AS tag GROUPBY 1 @tag DIALECT 2"#,
                "[:2 {tag=a} {tag=b}]",
            ),
        ],
    );
}

#[test]
fn search_sorts_a_json_array_by_its_first_value() {
    for field in ["$.n AS n NUMERIC", "$.n[*] AS n NUMERIC", "$.n AS n NUMERIC SORTABLE"] {
        let mut cluster = Cluster::new(&format!("ON JSON SCHEMA {field}"), 2);
        for (shard, (key, array)) in
            [("a", "[10,1]"), ("b", "[null,9]"), ("c", "[]"), ("d", "[2]")].iter().enumerate()
        {
            cluster.set(shard, key, &format!(r#"{{"n":{array}}}"#));
        }
        for dialect in [2, 3] {
            let reply = cluster.query(&format!("SEARCH * NOCONTENT SORTBY n DIALECT {dialect}"));
            assert_eq!(reply, "[:4 d b a c]", "{field} in dialect {dialect}");
        }
    }
}

#[test]
fn load_affects_only_later_steps() {
    let mut cluster = Cluster::new("SCHEMA t TAG SORTABLE", 2);
    cluster.set(0, "k1", "t Teal other 1");
    cluster.set(1, "k2", "t azure other 2");
    check(
        &cluster,
        &[
            ("AGGREGATE * FILTER @t=='teal' LOAD 1 @t", "[:1 {t=Teal}]"),
            ("AGGREGATE * FILTER @t=='teal' LOAD *", "[:1 {other=1 t=Teal}]"),
            ("AGGREGATE * FILTER @t=='teal' LOAD 1 @t GROUPBY 1 @t", "[:1 {t=Teal}]"),
            ("AGGREGATE * SORTBY 1 @t LOAD 1 @t", "[:2 {t=azure} {t=Teal}]"),
            ("AGGREGATE * LOAD 1 @t SORTBY 1 @t", "[:2 {t=Teal} {t=azure}]"),
            ("AGGREGATE @t:{teal} APPLY @t AS was LOAD 3 other AS t", "[:1 {was=teal t=1}]"),
            ("AGGREGATE @t:{teal} APPLY strlen(@t) AS t LOAD 1 @t", "[:1 {t=4}]"),
            ("AGGREGATE @t:{teal} LOAD 6 other AS x t AS x", "[:1 {x=1}]"),
            ("AGGREGATE * FILTER @other>1 LOAD 1 other", "[:1 {other=2}]"),
        ],
    );
}

#[test]
fn load_all_does_not_repeat_a_property() {
    let mut cluster = Cluster::new("SCHEMA a NUMERIC", 1);
    cluster.set(0, "k", "a 1 b 2 c 3");
    check(
        &cluster,
        &[
            ("AGGREGATE * LOAD * APPLY @a+@b AS a", "[:1 {c=3 a=3 b=2}]"),
            ("SEARCH *", "[:1 k {a=1 b=2 c=3}]"),
        ],
    );
}

#[test]
fn reducers_skip_absent_values() {
    let cluster = shop();
    for (reducer, expected) in [
        ("COUNT 0", "4"),
        ("COUNT_DISTINCT 1 @color", "2"),
        ("COUNT_DISTINCTISH 1 @price", "3"),
        ("SUM 1 @price", "42.5"),
        ("AVG 1 @price", "14.1666666667"),
        ("MIN 1 @price", "2.5"),
        ("MAX 1 @title", "red shoes"),
        ("STDDEV 1 @price", "14.2156017577"),
        ("QUANTILE 2 @price 0.5", "10"),
        ("QUANTILE 2 @price 0", "2.5"),
        ("TOLIST 1 @color", "[blue red]"),
        ("FIRST_VALUE 1 @title", "red shoes"),
        ("FIRST_VALUE 4 @title BY @price DESC", "red dress"),
        ("RANDOM_SAMPLE 2 @color 0", "[]"),
    ] {
        let reply = cluster.query(&format!("AGGREGATE * GROUPBY 0 REDUCE {reducer} AS r"));
        assert_eq!(reply, format!("[:1 {{r={expected}}}]"), "{reducer}");
    }
    let sample = cluster.query("AGGREGATE @color:{red} GROUPBY 0 REDUCE RANDOM_SAMPLE 2 @color 2 AS r");
    assert_eq!(sample, "[:1 {r=[red red]}]");
}

#[test]
fn hybrid_fuses_the_text_window_and_the_vector_window() {
    let cluster = shop();
    for (clauses, total, results) in [
        (
            "VSIM @v $q KNN 2 K 2",
            4,
            "{__key=p:1 __score=0.016393442623} {__key=p:10 __score=0.016393442623} {__key=p:2 __score=0.0161290322581} {__key=p:9 __score=0.0161290322581}",
        ),
        (
            "VSIM @v $q COMBINE RRF 4 WINDOW 1 CONSTANT 1",
            2,
            "{__key=p:1 __score=0.5} {__key=p:10 __score=0.5}",
        ),
        (
            "YIELD_SCORE_AS t VSIM @v $q RANGE 2 RADIUS 4 FILTER `@price:[0 +inf]` YIELD_SCORE_AS s \
             COMBINE LINEAR 6 ALPHA 1 BETA 10 YIELD_SCORE_AS c LOAD 1 @color",
            3,
            "{s=0.5 c=5 color=red} {t=1 s=0.2 c=3 color=blue} {t=1 c=1 color=red}",
        ),
        ("VSIM @v $q LIMIT 0 1 GROUPBY 1 @color REDUCE COUNT 0 AS n SORTBY 2 @n DESC", 2, "{color=red n=3}"),
    ] {
        let reply =
            cluster.query(&format!("HYBRID SEARCH shoes SCORER DOCSCORE {clauses} PARAMS 2 q f32:3,0"));
        assert_eq!(reply, format!("{{total_results=:{total} results=[{results}] warnings=[]}}"), "{clauses}");
    }
}

#[test]
fn deep_page_reads_only_its_own_documents() {
    let mut cluster = Cluster::new("SCHEMA n NUMERIC SORTABLE", 2);
    (0..500).for_each(|n| cluster.set(n, &format!("k{n}"), &format!("n {n} text x{n}")));
    for (line, expected) in [
        ("SEARCH * SORTBY n LIMIT 400 2", "[:500 k400 {n=400 text=x400} k401 {n=401 text=x401}]"),
        ("AGGREGATE * LOAD 1 text SORTBY 1 @n LIMIT 400 2", "[:500 {text=x400 n=400} {text=x401 n=401}]"),
    ] {
        assert_eq!(cluster.query(line), expected);
        assert_eq!(cluster.0.iter().map(|shard| shard.read_count.take()).sum::<usize>(), 2, "{line}");
    }
}

#[test]
fn deep_page_is_selected_again_if_one_of_its_documents_is_deleted_before_it_is_read() {
    let mut cluster = Cluster::new("SCHEMA n NUMERIC SORTABLE", 1);
    (0..50).for_each(|n| cluster.set(0, &format!("k{n}"), &format!("n {n}")));
    let line = "SEARCH * SORTBY n LIMIT 40 1";
    let (request, mut budget) = (super::parse(line).unwrap(), crate::Budget::unlimited());
    let run = |options: &[Vec<u8>]| {
        let options = String::from_utf8(options.join(&b' ')).unwrap();
        let partials = cluster.partials(&super::parse(&format!("{line} {options}"))?);
        cluster.0[0].index.update(b"k40", None);
        partials
    };
    let partials = request.collect(&mut budget, run).unwrap();
    let Ok(crate::Output::Reply(reply)) = request.merge(partials, Protocol::Resp2, &mut budget) else {
        panic!()
    };
    assert_eq!(super::render(&reply), "[:49 k41 {n=41}]");
}

#[test]
fn shard_reads_and_sends_only_the_rows_that_can_be_in_the_reply() {
    let mut cluster = Cluster::new("SCHEMA n NUMERIC SORTABLE", 1);
    (0..500).for_each(|n| cluster.set(0, &format!("k{n}"), &format!("n {} text x", n * 7 % 500)));
    for (line, read_count, row_count) in [
        ("SEARCH * SORTBY n LIMIT 2 3", 5, 5),
        ("SEARCH * NOCONTENT", 0, 10),
        ("AGGREGATE * LOAD 1 text FILTER @n>9 SORTBY 1 @n APPLY upper(@text) AS t LIMIT 1 3", 4, 4),
        ("AGGREGATE * LOAD * LIMIT 0 7", 7, 7),
        ("AGGREGATE * LOAD * APPLY 1 AS one GROUPBY 1 @one REDUCE SUM 1 @n", 0, 1),
    ] {
        let partials = cluster.partials(&super::parse(line).unwrap()).unwrap();
        assert_eq!(
            (cluster.0[0].read_count.take(), partials[0].rows.len()),
            (read_count, row_count),
            "{line}"
        );
    }
}
