//! Comparisons with a naive reference, and between one shard and several.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::{Cluster, seeded};
use crate::pipeline::order::{Top, sort_and_truncate};
use crate::{Budget, Output, Protocol, Reply};

#[derive(Clone, Debug)]
struct Item {
    shard: usize,
    tag: u8,
    number: Option<i32>,
    /// The vector is this number plus a fraction that is unique to the item, so that distances have no ties.
    place: u8,
}

fn items() -> impl Strategy<Value = Vec<Item>> {
    let item = (0..4usize, 0..4u8, proptest::option::weighted(0.8, -5..5), 0..8u8);
    vec(item.prop_map(|(shard, tag, number, place)| Item { shard, tag, number, place }), 0..70)
}

fn load(items: &[Item], shard_count: usize, is_sortable: bool) -> Cluster {
    let sortable = if is_sortable { "SORTABLE" } else { "" };
    let vector = "v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";
    let mut cluster =
        Cluster::new(&format!("SCHEMA t TAG {sortable} n NUMERIC {sortable} {vector}"), shard_count);
    // The reverse order keeps the index's document ids from coinciding with the order of the keys.
    for (id, item) in items.iter().enumerate().rev() {
        let number = item.number.map(|number| format!("n {number}")).unwrap_or_default();
        let place = f32::from(item.place) + id as f32 / 128.0;
        cluster.set(item.shard, &format!("k{id}"), &format!("t t{} {number} v f32:{place}", item.tag));
    }
    cluster
}

fn array(total: usize, items: impl Iterator<Item = String>) -> String {
    format!("[:{total}{}]", items.map(|item| format!(" {item}")).collect::<String>())
}

const QUERIES: [&str; 5] = [
    "*",
    "@t:{t1|t2}",
    "`*=>[KNN 9 @v $q AS d]`",
    "`(@n:[0 9])=>[KNN 4 @v $q AS d]`",
    "`@v:[VECTOR_RANGE 20 $q]=>{$YIELD_DISTANCE_AS: d}`",
];

const SEARCH_OPTIONS: [&str; 7] = [
    "",
    "SORTBY n DESC WITHSORTKEYS",
    "SORTBY t RETURN 1 n",
    "SORTBY d",
    "SORTBY d DESC",
    "WITHSCORES",
    "FILTER n 0 3",
];

/// Each step leaves the properties `t` and `n`, so that steps combine freely.
pub(super) const STEPS: [&str; 18] = [
    "FILTER `exists(@n) && @n > -2`",
    "FILTER `@t != 't0' || !exists(@n)`",
    "APPLY `case(exists(@n), @n * @n % 7, NULL)` AS n",
    "APPLY `split(format('%s,x', @t))` AS t",
    "SORTBY 2 @n DESC",
    "SORTBY 1 @t MAX 12",
    "SORTBY 4 @t DESC @n ASC MAX 5",
    "LIMIT 0 20",
    "LIMIT 3 4",
    "GROUPBY 2 @t @n",
    "GROUPBY 2 @t @n REDUCE COUNT 0",
    "GROUPBY 1 @t REDUCE SUM 1 @n AS n REDUCE AVG 1 @n REDUCE MIN 1 @n",
    "GROUPBY 1 @t REDUCE QUANTILE 2 @n 0.3 AS n REDUCE MAX 1 @n REDUCE STDDEV 1 @n",
    "GROUPBY 1 @t REDUCE FIRST_VALUE 1 @n AS n",
    "GROUPBY 1 @n REDUCE RANDOM_SAMPLE 2 @t 3 AS t",
    "GROUPBY 1 @n REDUCE TOLIST 1 @t AS t REDUCE COUNT_DISTINCT 1 @t",
    "GROUPBY 0 REDUCE FIRST_VALUE 4 @t BY @n DESC AS t REDUCE COUNT 0 AS n",
    "APPLY `case(exists(@n) && @n, @t, 'none')` AS t",
];

const HYBRID_CLAUSES: [&str; 4] = [
    "",
    "KNN 2 K 7 COMBINE RRF 2 WINDOW 5",
    "RANGE 2 RADIUS 30 FILTER `@n:[-3 3]` YIELD_SCORE_AS s COMBINE LINEAR 2 WINDOW 9",
    "KNN 2 K 3 FILTER @t:{t2} COMBINE LINEAR 6 ALPHA 0.1 BETA 2 YIELD_SCORE_AS c",
];

const PARAMETERS: &str = "PARAMS 2 q f32:0 DIALECT 2";

proptest! {
    #![proptest_config(seeded(96))]

    #[test]
    fn sorted_page_matches_a_full_sort(
        items in items(), is_sortable: bool, is_descending: bool, offset in 0..20usize, count in 1..9usize, k in 1..30usize
    ) {
        let cluster = load(&items, 4, is_sortable);
        let direction = if is_descending { "DESC" } else { "ASC" };
        let mut nearest: Vec<usize> = (0..items.len()).collect();
        nearest.sort_by_key(|&id| items[id].place);
        nearest.truncate(k);
        for (query, mut ids) in [("*".to_owned(), (0..items.len()).collect()), (format!("`*=>[KNN {k} @v $q]`"), nearest)] {
            ids.sort_by_key(|&id| items[id].number.map_or(i32::MAX, |n| if is_descending { -n } else { n }));
            let expected = array(ids.len(), ids.iter().skip(offset).take(count).map(|id| format!("k{id}")));
            let line = format!("SEARCH {query} NOCONTENT SORTBY n {direction} LIMIT {offset} {count} {PARAMETERS}");
            prop_assert_eq!(cluster.query(&line), expected);
        }
    }

    #[test]
    fn deep_page_is_a_slice_of_the_complete_result(
        items in items(), is_sortable: bool, offset in 32..50usize, count in 1..9usize, which in 0..4usize
    ) {
        let cluster = load(&items, 3, is_sortable);
        let request = [
            "SEARCH * SORTBY n DESC",
            "SEARCH `*=>[KNN 45 @v $q AS d]` SORTBY t RETURN 2 d n",
            "AGGREGATE * LOAD 2 __key t FILTER `!exists(@n) || @n != 0` SORTBY 1 @n APPLY upper(@t) AS u",
            "AGGREGATE `*=>[KNN 45 @v $q AS d]` LOAD *",
        ][which];
        let reply = |offset, count| {
            match cluster.output(&format!("{request} LIMIT {offset} {count} {PARAMETERS}"), Protocol::Resp2) {
                Ok(Output::Reply(Reply::Array(items))) => items,
                other => panic!("{other:?}"),
            }
        };
        let (complete, width) = (reply(0, 100), if request.starts_with("SEARCH") { 2 } else { 1 });
        let page = complete[1..].iter().skip(offset * width).take(count * width);
        prop_assert_eq!(reply(offset, count), complete[..1].iter().chain(page).cloned().collect::<Vec<_>>());
    }

    #[test]
    fn groups_match_a_naive_reduction(items in items(), is_sortable: bool, least in -5..5) {
        let mut groups = BTreeMap::<u8, Vec<i32>>::new();
        for item in &items {
            if let Some(number) = item.number.filter(|&number| number >= least) {
                groups.entry(item.tag).or_default().push(number);
            }
        }
        let mut groups: Vec<_> = groups.into_iter().collect();
        groups.sort_by_key(|(_, numbers)| Reverse(numbers.len()));
        let rows = groups.iter().map(|(tag, numbers)| {
            let (count, first, sum) = (numbers.len(), numbers[0], numbers.iter().sum::<i32>());
            let mut sorted = numbers.clone();
            sorted.sort_unstable();
            let (min, median) = (sorted[0], sorted[(count - 1) / 2]);
            sorted.dedup();
            format!("{{t=t{tag} c={count} f={first} s={sum} m={min} q={median} d={}}}", sorted.len())
        });
        let line = format!(
            "AGGREGATE * FILTER exists(@n)&&@n>={least} GROUPBY 1 @t REDUCE COUNT 0 AS c REDUCE FIRST_VALUE 1 n AS f \
             REDUCE SUM 1 n AS s REDUCE MIN 1 n AS m REDUCE QUANTILE 2 n 0.5 AS q REDUCE COUNT_DISTINCT 1 n AS d \
             SORTBY 2 @c DESC"
        );
        prop_assert_eq!(load(&items, 3, is_sortable).query(&line), array(groups.len(), rows));
    }

    #[test]
    fn reciprocal_rank_fusion_matches_a_naive_ranking(items in items(), window in 1..12usize, k in 1..12usize) {
        let text: Vec<usize> = (0..items.len()).filter(|&id| items[id].tag == 1).take(window).collect();
        let mut nearest: Vec<usize> = (0..items.len()).collect();
        nearest.sort_by_key(|&id| items[id].place);
        let mut scores = BTreeMap::<usize, f64>::new();
        for (rank, id) in (1..).zip(text).chain((1..).zip(nearest.into_iter().take(k.min(window)))) {
            *scores.entry(id).or_default() += 1.0 / f64::from(60 + rank);
        }
        let mut ids: Vec<_> = scores.keys().collect();
        ids.sort_by(|left, right| scores[right].total_cmp(&scores[left]));
        let results: Vec<_> = ids.iter().take(10).map(|id| format!("{{__key=k{id}}}")).collect();
        let line = format!(
            "HYBRID SEARCH @t:{{t1}} SCORER DOCSCORE VSIM @v $q KNN 2 K {k} COMBINE RRF 2 WINDOW {window} \
             LOAD 1 @__key {PARAMETERS}"
        );
        let expected = format!("{{total_results=:{} results=[{}] warnings=[]}}", ids.len(), results.join(" "));
        prop_assert_eq!(load(&items, 4, false).query(&line), expected);
    }

    #[test]
    fn sharding_does_not_change_a_reply(
        items in items(),
        is_sortable: bool,
        requests in vec(
            (select(&QUERIES[..]), select(&SEARCH_OPTIONS[..]), vec(select(&STEPS[..]), 0..5), select(&HYBRID_CLAUSES[..])),
            4,
        ),
    ) {
        let (single, sharded) = (load(&items, 1, is_sortable), load(&items, 4, is_sortable));
        for (query, options, steps, clauses) in requests {
            let steps = steps.join(" ");
            let options = if options.contains("SORTBY d") && !query.contains("$q") { "" } else { options };
            for line in [
                format!("SEARCH {query} SCORER DOCSCORE {options} LIMIT 1 6 {PARAMETERS}"),
                format!("AGGREGATE {query} LOAD 1 __key {steps} {PARAMETERS}"),
                format!("HYBRID SEARCH @t:{{t1|t3}} SCORER DOCSCORE VSIM @v $q {clauses} {PARAMETERS} {steps}"),
            ] {
                let expected = single.query(&line);
                prop_assert!(!expected.starts_with("ERR"), "{}: {}", line, expected);
                prop_assert_eq!(sharded.query(&line), expected, "{}", line);
            }
        }
    }

    /// A KNN query over all documents matches the same rows, but none of its steps run on the shards.
    #[test]
    fn running_steps_on_the_shards_does_not_change_a_reply(items in items(), steps in vec(select(&STEPS[..]), 0..5)) {
        let items: Vec<_> = items.into_iter().map(|item| Item { place: 0, ..item }).collect();
        let cluster = load(&items, 3, false);
        // A sample depends on the distances.
        let steps = steps.join(" ").replace("RANDOM_SAMPLE 2 @t 3", "TOLIST 1 @t");
        let reply = |query| cluster.query(&format!("AGGREGATE {query} APPLY 0 AS d {steps} {PARAMETERS}"));
        prop_assert_eq!(reply("*"), reply("`*=>[KNN 100 @v $q AS d]`"));
    }
}

#[test]
fn selection_of_many_items_matches_a_full_sort() {
    let items: Vec<u32> = (0..20_000).map(|index| index * 7_919 % 10_007).collect();
    let mut sorted = items.clone();
    sorted.sort_unstable();
    for count in [0, 1, 100, 9_000, usize::MAX] {
        let (mut top, mut truncated) = (Top::new(count, u32::cmp), items.clone());
        items.iter().for_each(|&item| top.push(item, drop));
        sort_and_truncate(&mut truncated, count, u32::cmp, &mut Budget::unlimited()).unwrap();
        assert_eq!(truncated, sorted[..count.min(sorted.len())]);
        assert_eq!(top.into_sorted(&mut Budget::unlimited()).unwrap(), truncated);
    }
}
