//! Examples of the query syntax, including the forms that client libraries send.

use pycluster_search::{Knn, Language};

use crate::support::{Fixture, blob};

fn texts(schema: &str, texts: &[&str]) -> Fixture {
    let mut fixture = Fixture::new(schema);
    texts.iter().enumerate().for_each(|(key, text)| fixture.set_hash(&key.to_string(), &[("t", text)]));
    fixture
}

fn products() -> Fixture {
    let vector = "VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2";
    let mut fixture = Fixture::new(&format!("SCHEMA t TEXT u TEXT tag TAG n NUMERIC g GEO v {vector}"));
    let rows = [
        ("a", "red shoes", "sale", "New York,x", "1", "2.35,48.86", 0.0),
        ("b", "blue shoes", "red", "x,a-b", "2", "2.13,48.80", 1.0),
        ("c", "red hat", "new", "$5", "-inf", "-0.13 51.51", 3.0),
    ];
    for (key, t, u, tag, n, g, x) in rows {
        let mut fields =
            [("t", t), ("u", u), ("tag", tag), ("n", n), ("g", g)].map(|(f, v)| (f, Vec::from(v))).to_vec();
        fields.push(("v", blob(&[x, 0.0])));
        fixture.set_hash(key, &fields);
    }
    fixture.set_param("vector", blob(&[0.0, 0.0]));
    fixture
}

#[test]
fn dialects_differ_in_precedence_and_in_the_reach_of_modifiers() {
    let mut fixture = products();
    fixture.check(&[
        ("blue shoes | hat", "b c"),
        ("@t:red sale", "a"),
        ("-red hat", ""),
        ("@t|u:red", "a b c"),
    ]);
    fixture.check(&[("@tag:{x} @n:[2 2] | @n:[-inf 0]", "b c"), ("", "")]);
    fixture.check_error("@nope:red", "Unknown field `nope`");
    fixture.options.dialect = 1;
    fixture.check(&[("@t:red sale", ""), ("-red hat", "a b"), ("@t:hat|blue", "b c"), ("@nope:red", "")]);
    fixture.check(&[
        ("@tag:{x} @n:[2 2] | @n:[-inf 0]", "b"),
        ("@t:hat | @u:sale", "a c"),
        ("@t:red @n:[1 1]", "a"),
    ]);
}

#[test]
fn words_match_other_forms_unless_quoted_or_verbatim() {
    let mut fixture = texts("SCHEMA t TEXT", &["Hiring now", "hired", "hire", "higher"]);
    fixture.check(&[("hires", "0 1 2"), ("HIRE", "0 1 2"), ("\"hired\"", "1")]);
    fixture.options.verbatim = true;
    fixture.check(&[("hired", "1"), ("hires", "")]);
}

#[test]
fn language_comes_from_the_document_the_query_or_the_index() {
    let mut fixture = texts("LANGUAGE german LANGUAGE_FIELD lang SCHEMA t TEXT", &["Häuser"]);
    fixture.set_hash("1", &[("t", "chevaux"), ("lang", "french")]);
    fixture.check(&[("hauses", "0"), ("chevals", "1"), ("chevalement", "")]);
    fixture.options.language = Some(Language::parse(b"French").unwrap());
    fixture.check(&[("chevalement", "1")]);
}

#[test]
fn stopwords_are_ignored_in_documents_and_queries() {
    let documents = ["the end of time", "end time", "foo"];
    texts("SCHEMA t TEXT", &documents).check(&[("the", ""), ("the end", "0 1"), ("\"end of time\"", "0 1")]);
    texts("STOPWORDS 0 SCHEMA t TEXT", &documents).check(&[("the", "0"), ("\"end time\"", "1")]);
    texts("STOPWORDS 1 FOO SCHEMA t TEXT", &documents).check(&[("the", "0"), ("foo", "")]);
}

#[test]
fn patterns_select_words_but_not_stems() {
    let fixture = texts("SCHEMA t TEXT", &["caching", "cache", "coach", "naïve", "a\\.b\\.c", "a.b"]);
    fixture.check(&[
        ("cach*", "0 1"),
        ("*ach", "2"),
        ("*ACH*", "0 1 2"),
        ("w'c*h?'", "1"),
        ("\"w'na?ve'\"", "3"),
    ]);
    fixture.check(&[
        ("%cach%", "1 2"),
        ("%naive%", "3"),
        ("%%%cach%%%", "0 1 2"),
        ("@t:a\\.b*", "4"),
        ("b", "5"),
    ]);
    fixture.check(&[("@t:(\"a\\.b\\.c\")", "4")]);
}

#[test]
fn text_parameter_is_split_like_a_document_and_is_never_syntax() {
    let documents = ["Running shoes", "shoes for the runs", "John's wi-fi", "fi or wi", "a\\@b\\.c", "hat"];
    let mut fixture = texts("SCHEMA t TEXT", &documents);
    for dialect in [1, 2] {
        fixture.options.dialect = dialect;
        for (query, value, keys) in [
            ("@t:$q", "running shoes", "0 1"),
            ("$q", " The SHOES, running! ", "0 1"),
            ("$q", "wi-fi", "2 3"),
            ("$q", "john's", "2"),
            ("$q", "a@b.c", "4"),
            ("$q", "a\\@b\\.c", "4"),
            ("-$q", "running shoes", "2 3 4 5"),
            ("($q)=>{$slop: 0; $inorder: true}", "wi-fi", "2"),
            ("$q*", "running sh", "0 1"),
            ("*$q", "ohn's wi", "2"),
            ("%$q%", "the runing shoez", "0"),
            ("$q", "hat | shoes", ""),
            ("$q", "-hat", "5"),
            ("$q", "ha*", ""),
            ("$q", "*", ""),
            ("$q", "$q", ""),
            ("$q", "hat) | (@t:shoes", ""),
            ("hat $q", "?!", ""),
            ("hat $q", "the", ""),
            ("$q*", "", ""),
        ] {
            fixture.set_param("q", value);
            assert_eq!(fixture.keys(query), keys, "{query} with {value}");
        }
    }
    fixture.set_param("q", "x ".repeat(40_000));
    fixture.check_error("$q", "limited to 32768 clauses");
}

#[test]
fn number_matches_the_same_text_in_a_document() {
    texts("SCHEMA t TEXT", &["pi is 3.14", "14 or 3", "3\\.14", "-20 degrees", "2024-01-15"]).check(&[
        ("3.14", "0 2"),
        ("3.1*", "0 2"),
        ("3", "0 1"),
        ("-20", "3"),
        ("2024-01-15", "4"),
    ]);
}

#[test]
fn fuzzy_term_counts_a_transposition_as_two_edits() {
    texts("SCHEMA t TEXT", &["shoes"]).check(&[("%shoez%", "0"), ("%shose%", ""), ("%%shose%%", "0")]);
}

#[test]
fn phrases_do_not_span_fields_or_array_elements() {
    let mut fixture = Fixture::new("ON JSON SCHEMA $.t AS t TEXT $.u AS u TEXT");
    fixture.set_json("a", r#"{"t":["one two","three"],"u":"four"}"#);
    fixture.check(&[
        ("\"one two\"", "a"),
        ("\"two three\"", ""),
        ("\"three four\"", ""),
        ("two three four", "a"),
    ]);
}

#[test]
fn options_restrict_positions_fields_and_keys() {
    let mut fixture = texts("SCHEMA t TEXT", &["x y", "y x", "x z y"]);
    fixture.options.slop = Some(0);
    fixture.check(&[("x y", "0 1")]);
    (fixture.options.slop, fixture.options.in_order) = (Some(1), true);
    fixture.check(&[("x y", "0 2")]);
    let mut fixture = products();
    fixture.options.in_fields = Some(vec!["t".into()]);
    fixture.check(&[("red", "a c")]);
    fixture.options.in_keys = Some(vec!["b".into(), "c".into(), "c".into(), "nope".into()]);
    fixture.check(&[("red", "c"), ("*=>[KNN 1 @v $vector]", "b")]);
    fixture.options.filters = vec!["@n:[-inf 0]".into()];
    fixture.check(&[("*", "c"), ("*=>[KNN 1 @v $vector]", "c")]);
}

#[test]
fn tags_can_be_escaped_quoted_or_parameters() {
    let mut fixture = products();
    fixture.set_param("tag", "$5");
    fixture.check(&[("@tag:{new\\ york}", "a"), ("@tag:{ NEW YORK | a-b }", "a b"), ("@tag:{\"a-b\"}", "b")]);
    fixture.check(&[
        ("@tag:{\\$5}", "c"),
        ("@tag:{$tag}", "c"),
        ("@tag:{*york}", "a"),
        ("@tag:{w'a?b'}", "b"),
    ]);
    fixture.check(&[("(-@tag:{x})", "c"), ("@tag:{new}", "")]);
    texts("SCHEMA t TAG SEPARATOR | CASESENSITIVE", &["A|b,c", "a"])
        .check(&[("@t:{A}", "0"), ("@t:{b\\,c}", "0")]);
}

#[test]
fn json_tags_are_strings_or_booleans_and_are_not_split_by_default() {
    let mut fixture = Fixture::new("ON JSON SCHEMA $..tag AS tag TAG INDEXMISSING");
    for (key, text) in
        [("a", r#"{"tag":"x,y"}"#), ("b", r#"{"c":{"tag":[true,null]}}"#), ("c", r#"{"tag":null}"#)]
    {
        fixture.set_json(key, text);
    }
    fixture.check(&[("@tag:{x}", ""), ("@tag:{x\\,y}", "a"), ("@tag:{true}", "b"), ("ismissing(@tag)", "c")]);
}

#[test]
fn empty_and_missing_values_need_their_options() {
    let mut fixture =
        Fixture::new("SCHEMA t TEXT INDEXEMPTY INDEXMISSING tag TAG INDEXEMPTY u TEXT other TAG");
    fixture.set_hash("a", &[("t", ""), ("tag", "x")]);
    fixture.set_hash("b", &[("tag", "")]);
    fixture.check(&[("@t:''", "a"), ("-@t:\"\"", "b"), ("@tag:{\"\"}", "b"), ("-ismissing(@t)", "a")]);
    fixture.check_error("@u:''", "INDEXEMPTY");
    fixture.check_error("@other:{\"\"}", "INDEXEMPTY");
    fixture.check_error("ismissing(@u)", "INDEXMISSING");
}

#[test]
fn noindex_fields_match_nothing() {
    texts("SCHEMA t TEXT SORTABLE NOINDEX", &["word"]).check(&[("word", ""), ("*", "0")]);
}

#[test]
fn numbers_and_points_match_ranges() {
    let mut fixture = products();
    fixture.set_param("one", "1");
    fixture.check(&[
        ("@n:[(1 +inf]", "b"),
        ("@n:[-inf (2]", "a c"),
        ("@n:[2]", "b"),
        ("@n:[-$one $one]", "a"),
    ]);
    fixture.check(&[
        ("@n>1", "b"),
        ("@n<=$one", "a c"),
        ("@n==2", "b"),
        ("@n!=2", "a c"),
        ("@n:[(-inf 1e0]", "a"),
    ]);
    fixture.check(&[
        ("@g:[2.35 48.86 10 km]", "a"),
        ("@g:[2.35 48.86 12 mi]", "a b"),
        ("@g:[0 0 inf m]", "a b c"),
    ]);
}

#[test]
fn knn_yields_its_distance_under_the_given_name() {
    let mut fixture = products();
    fixture.set_param("k", "2");
    for (query, name) in [
        ("*=>[KNN 2 @v $vector]", "__v_score"),
        ("(*)=>[KNN $k @v $vector EF_RUNTIME 50 AS d]", "d"),
        ("(~@t:(hat) (@tag:{x}))=>[knn 9 @v $vector]=>{$EF_RUNTIME: $k; $YIELD_DISTANCE_AS: d}", "d"),
    ] {
        let matches = fixture.evaluate(query).unwrap();
        assert_eq!(fixture.keys(query), "a b");
        assert_eq!(matches.distance_names, [name.as_bytes()]);
        assert_eq!([matches.distance(0, 0), matches.distance(1, 0)], [Some(0.0), Some(1.0)]);
        assert!(matches!(matches.knn, Some(Knn { column: 0, .. })));
    }
}

#[test]
fn vector_range_yields_a_distance_only_for_hits_within_it() {
    let fixture = products();
    let range = "@v:[VECTOR_RANGE 1 $vector]=>{$YIELD_DISTANCE_AS: d; $EPSILON: 0.5}";
    fixture.check(&[(range, "a b"), (&format!("({range} @t:red)"), "a")]);
    let matches = fixture.evaluate(format!("{range} | hat")).unwrap();
    assert_eq!([0, 1, 2].map(|hit| matches.distance(hit, 0)), [Some(0.0), Some(1.0), None]);
}

#[test]
fn invalid_queries_are_errors_that_name_the_cause() {
    let mut fixture = products();
    fixture.set_param("short", [0; 4]);
    fixture.set_param("nan", blob(&[f32::NAN, 0.0]));
    for (query, error) in [
        ("(red", "offset 4, the end of the query: expected `)`"),
        ("red) hat", "offset 3 near `) hat`"),
        ("red |", "expected a term"),
        ("\"red", "not closed"),
        ("@n:{1}", "`n` is a NUMERIC field"),
        ("@tag:red", "`tag` is a TAG field"),
        ("@n:[nan 1]", "expected a number"),
        ("@g:[0 90 1 km]", "lat/lon"),
        ("@g:[0 0 1 au]", "unit"),
        ("$nope", "No such parameter `nope`"),
        ("red=>{$phonetic: true}", "unsupported attribute `phonetic`"),
        ("*=>[KNN -1 @v $vector]", "Invalid value `-1`"),
        ("*=>[KNN 1 @v $short]", "vector similarity query"),
        ("*=>[KNN 1 @v $nan]", "vector similarity query"),
        ("*=>[KNN 1 @v $vector AS n]", "already exists"),
        ("(*=>[KNN 1 @v $vector]) red", "Syntax error"),
        ("@v:[VECTOR_RANGE -1 $vector]", "negative"),
    ] {
        fixture.check_error(query, error);
    }
}

#[test]
fn explain_prints_one_clause_per_line() {
    let fixture = products();
    let explain = |query: &str| fixture.index.explain(query.as_bytes(), &fixture.options).unwrap();
    assert_eq!(explain("hello"), "UNION {\n  hello\n  +hello(expanded)\n}\n");
    let expected = "\
VECTOR {
  INTERSECT {
    @t:PREFIX{sho*}
    NOT {
      TAG:@tag {
        x
      }
    }
    NUMERIC {0.000000 < @n <= 10.000000}
  }
} => {K=3 nearest vectors in @v, yields distance as `d`}
";
    assert_eq!(explain("(@t:sho* -@tag:{x} @n:[(0 10])=>[KNN 3 @v $vector AS d]"), expected);
}
