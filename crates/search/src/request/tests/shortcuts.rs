//! Results that come from the index equal those that come from the documents.

use super::Cluster;

const GROUP: &str = "AGGREGATE * GROUPBY 2 @tag @n REDUCE COUNT 0 REDUCE SUM 1 @n";

/// Compares the groups with those of fields that are not indexed, and returns the number of documents read.
fn read_count(schema: &str, documents: &[String]) -> usize {
    let [indexed, stored] = ["", "NOINDEX"].map(|option| {
        let mut cluster = Cluster::new(&schema.replace('?', option), 1);
        documents.iter().enumerate().for_each(|(n, content)| cluster.set(0, &format!("k{n}"), content));
        cluster
    });
    assert_eq!(indexed.query(GROUP), stored.query(GROUP));
    let read_count = indexed.0[0].read_count.get();
    for suffix in [" DIALECT 3", " FILTER @n>0"] {
        assert_eq!(indexed.query(&format!("{GROUP}{suffix}")), stored.query(&format!("{GROUP}{suffix}")));
    }
    read_count
}

#[test]
fn groups_of_hashes_need_only_the_documents_whose_tags_the_index_cannot_reproduce() {
    let verbatim =
        ["tag teal n 1", "tag Teal n -0", "tag TEAL n -2.50", "tag teal n inf", "n 1e3", "tag über"];
    let long = format!("tag {}X n 1", "x".repeat(40));
    let others = ["tag a,b n 1", "tag ` teal` n 1", "tag `` n 1", "tag Über n 1", "tag teal, n 1", &long];
    let documents: Vec<_> = verbatim.iter().chain(&others).map(ToString::to_string).collect();
    assert_eq!(read_count("SCHEMA tag TAG ? n NUMERIC ?", &documents), others.len());
}

#[test]
fn groups_of_json_documents_need_only_the_documents_without_a_scalar_in_each_field() {
    let verbatim = [r#""Teal","n":1"#, r#""a,b","n":-2.5"#, r#""a\"b","n":1e3"#];
    let others = [r#"true,"n":1"#, r#"null,"n":1"#, r#"["teal"],"n":1"#, r#""teal","n":[1]"#, r#""teal""#];
    let documents: Vec<_> =
        verbatim.iter().chain(&others).map(|rest| format!(r#"{{"tag":{rest}}}"#)).collect();
    assert_eq!(read_count("ON JSON SCHEMA $.tag AS tag TAG ? $.n AS n NUMERIC ?", &documents), others.len());
}

#[test]
fn tag_that_changes_only_its_case_keeps_matching() {
    let mut cluster = Cluster::new("SCHEMA tag TAG", 1);
    for tag in ["teal", "Teal", "TEAL", "teal"] {
        cluster.set(0, "k", &format!("tag {tag}"));
        assert_eq!(cluster.query("AGGREGATE @tag:{teal} GROUPBY 1 @tag"), format!("[:1 {{tag={tag}}}]"));
    }
}

#[test]
fn best_matches_are_the_start_of_the_complete_ranking() {
    let mut cluster = Cluster::new("SCHEMA t TEXT", 1);
    (0..300).for_each(|n| {
        cluster.set(0, &format!("k{}", n * 7 % 300), &format!("t `{}`", "w ".repeat(1 + n % 3)))
    });
    let all = cluster.query("SEARCH w NOCONTENT WITHSCORES LIMIT 0 300");
    for count in [1, 10, 120] {
        let best = cluster.query(&format!("SEARCH w NOCONTENT WITHSCORES LIMIT 0 {count}"));
        assert_eq!(best.split(' ').count(), 1 + 2 * count);
        assert!(all.starts_with(&best.replace(']', " ")), "{best}");
    }
}
