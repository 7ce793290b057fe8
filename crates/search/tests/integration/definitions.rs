//! The arguments of `FT.CREATE` and `FT.ALTER`.

use pycluster_search::{Definition, FieldKind, KeyType};

use crate::support::{define, reparse, split};

/// Together these use every option.
pub(crate) const EXAMPLES: [&str; 5] = [
    "ON HASH PREFIX 1 p SCORE 1.0 SCHEMA u TAG SEPARATOR , t TEXT WEIGHT 1 n NUMERIC g GEO v VECTOR HNSW 14 \
     TYPE FLOAT32 DIM 4 DISTANCE_METRIC COSINE M 16 EF_CONSTRUCTION 200 EF_RUNTIME 10 EPSILON 0.01",
    "on json prefix 2 a: b: schema $.name as name tag separator | casesensitive sortable $..age as age numeric \
     sortable $.e as e vector flat 8 dim 2 type float16 distance_metric ip initial_cap 10",
    "LANGUAGE german LANGUAGE_FIELD l SCORE 0.5 SCORE_FIELD s STOPWORDS 2 der Die NOOFFSETS NOHL NOFIELDS NOFREQS \
     MAXTEXTFIELDS SKIPINITIALSCAN INDEXALL ENABLE FILTER !exists(@draft) SCHEMA t TEXT NOSTEM WEIGHT 2.5 WITHSUFFIXTRIE INDEXEMPTY INDEXMISSING SORTABLE \
     UNF n NUMERIC SORTABLE NOINDEX",
    "STOPWORDS 0 SCHEMA v VECTOR SVS-VAMANA 18 TYPE FLOAT32 DIM 8 DISTANCE_METRIC L2 GRAPH_MAX_DEGREE 40 \
     CONSTRUCTION_WINDOW_SIZE 250 SEARCH_WINDOW_SIZE 20 COMPRESSION LeanVec4x8 REDUCE 4 TRAINING_THRESHOLD 2048",
    "SCHEMA title TEXT weight NUMERIC SORTABLE text TEXT sortable TAG separator AS tag TAG as GEO",
];

#[test]
fn canonical_arguments_recreate_the_definition() {
    for args in EXAMPLES {
        let definition = define(args).unwrap_or_else(|error| panic!("{args}: {error}"));
        assert_eq!(reparse(&definition), Ok(definition));
    }
}

#[test]
fn fields_may_be_named_like_keywords() {
    let definition = define(EXAMPLES[4]).unwrap();
    let names: Vec<_> = definition.fields.iter().map(|field| &field.name[..]).collect();
    assert_eq!(names, split("title weight text sortable tag as"));
    assert!(
        define("SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 type TAG m AS n TEXT").is_ok()
    );
}

/// After another field, `sortable AS text TEXT` would be read as an option and a field named `AS`.
#[test]
fn definition_that_could_not_be_loaded_again_is_rejected() {
    let error =
        define("SCHEMA n NUMERIC").unwrap().altered(&split("SCHEMA ADD sortable AS text TEXT")).unwrap_err();
    assert!(error.to_string().contains("ambiguous"));
}

#[test]
fn prefixes_select_keys() {
    let definition = define(EXAMPLES[1]).unwrap();
    assert_eq!(definition.key_type, KeyType::Json);
    assert_eq!(
        ["a:1", "b:", "c:1", "a"].map(|key| definition.matches_key(key.as_bytes())),
        [true, true, false, false]
    );
    assert!(define("SCHEMA t TEXT").unwrap().matches_key(b""));
}

/// `FT.INFO` reports an empty separator for such a field, and clients send it back.
#[test]
fn json_tag_accepts_an_empty_separator() {
    let parse =
        |key_type| Definition::parse(&[b"ON", key_type, b"SCHEMA", b"$.t", b"TAG", b"SEPARATOR", b""]);
    assert_eq!(
        parse(b"JSON").unwrap().fields[0].kind,
        FieldKind::Tag { separator: None, is_case_sensitive: false }
    );
    assert!(parse(b"HASH").is_err());
}

#[test]
fn alter_appends_fields() {
    let old = define("PREFIX 1 p SCHEMA t TEXT").unwrap();
    let new = old.altered(&split("SCHEMA ADD n NUMERIC SORTABLE")).unwrap();
    assert_eq!(new, define("PREFIX 1 p SCHEMA t TEXT n NUMERIC SORTABLE").unwrap());
    assert!(new.extends(&old) && new.extends(&new) && !old.extends(&new));
    assert!(!new.extends(&define("PREFIX 1 q SCHEMA t TEXT").unwrap()));
    assert!(old.altered(&split("SCHEMA ADD t TAG")).is_err());
    assert!(old.altered(&split("SCHEMA n NUMERIC")).is_err());
}

#[test]
fn invalid_and_unsupported_options_are_errors_that_name_the_cause() {
    let fields = |count, kind| (0..count).fold("SCHEMA".to_owned(), |args, n| format!("{args} f{n} {kind}"));
    for (args, expected) in [
        ("ON HASH", "No schema"),
        ("SCHEMA", "Fields arguments are missing"),
        ("ON SET SCHEMA t TEXT", "Invalid index type"),
        ("PREFIX 18446744073709551615 p SCHEMA t TEXT", "PREFIX"),
        ("SCORE nan SCHEMA t TEXT", "SCORE"),
        ("LANGUAGE chinese SCHEMA t TEXT", "unsupported language"),
        ("FILTER @n> SCHEMA n NUMERIC", "Syntax error"),
        ("ON JSON FILTER @n>1 SCHEMA $.n NUMERIC", "`n` of FILTER is not in the schema"),
        ("INDEXALL SCHEMA n NUMERIC", "ENABLE or DISABLE"),
        ("TEMPORARY 60 SCHEMA n NUMERIC", "TEMPORARY option of FT.CREATE is not supported"),
        ("SCHEMA t TEXT PHONETIC dm:en", "not supported"),
        ("SCHEMA s GEOSHAPE", "not supported"),
        ("SCHEMA t STRING", "Invalid field type for field `t`"),
        ("SCHEMA t TEXT u AS t TAG", "Duplicate field"),
        ("SCHEMA t TEXT WEIGHT inf", "WEIGHT"),
        ("SCHEMA t TAG SEPARATOR ab", "single character"),
        ("ON JSON SCHEMA $[ AS t TEXT", "Invalid JSONPath"),
        ("SCHEMA v VECTOR FLAT 4 TYPE FLOAT32 DIM 2", "DISTANCE_METRIC"),
        ("SCHEMA v VECTOR HNSW 4 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2", "is 4, but 6 arguments follow"),
        ("SCHEMA v VECTOR HNSW 3 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2", "is 3, but 6 arguments follow"),
        ("SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 4", "is 6, but 8 arguments follow"),
        (
            "SCHEMA v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 type TAG",
            "is 8, but 6 arguments follow",
        ),
        ("SCHEMA v VECTOR HNSW TYPE FLOAT32", "the number of arguments"),
        ("SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 0 DISTANCE_METRIC L2", "Bad vector attributes"),
        ("SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 9999999999 DISTANCE_METRIC L2", "Bad vector attributes"),
        ("SCHEMA v VECTOR FLAT 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 4", "`M`"),
        (&fields(1_025, "TAG"), "limited to 1024 fields"),
        (&fields(129, "TEXT"), "limited to 128 TEXT fields"),
        (&format!("SCHEMA {} TEXT", "f".repeat(600_000)), "limited to 1048576 bytes"),
    ] {
        let error = define(args).unwrap_err().to_string();
        assert!(error.contains(expected), "{args:.80}: {error}");
    }
}
