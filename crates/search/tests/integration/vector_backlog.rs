//! The vectors of a large document are inserted and removed in steps, and no query sees an intermediate state.

use pycluster_search::Document;

use crate::support::{Fixture, blob};

const NEAREST: &str = "*=>[KNN 1 @v $vector]";
const NEAR: &str = "@v:[VECTOR_RANGE 0.1 $vector]";

/// Returns an index with the document `small`, in which the backfill of `large` has begun.
fn backfilling() -> Fixture {
    let mut fixture =
        Fixture::new("ON JSON SCHEMA $[*] AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2");
    fixture.set_param("vector", blob(&[50.0]));
    fixture.set_json("small", "[[1000]]");
    let text = format!("{:?}", Vec::from_iter((0..100).map(|n| [n])));
    let document = pycluster_json::Document::parse(text.as_bytes()).unwrap();
    fixture.index.backfill(b"large", Some(Document::Json(document.root())));
    fixture
}

#[test]
fn document_is_invisible_until_its_last_vector_is_inserted() {
    let mut fixture = backfilling();
    for _ in 0..100 {
        fixture.check(&[("*", "small"), (NEAREST, "small"), (NEAR, "")]);
        assert!(fixture.index.insert_pending_vector());
    }
    assert!(!fixture.index.has_pending_vectors());
    fixture.check(&[("*", "large small"), (NEAREST, "large"), (NEAR, "large")]);
}

#[test]
fn write_replaces_a_partly_inserted_document() {
    let mut fixture = backfilling();
    assert!((0..70).all(|_| fixture.index.insert_pending_vector()));
    fixture.set_json("large", "[[2000],[3000]]");
    assert!(!fixture.index.has_pending_vectors());
    fixture.check(&[("*", "large small"), (NEAREST, "small"), (NEAR, "")]);
}

#[test]
fn vectors_of_a_deleted_document_never_match_the_document_that_reuses_its_id() {
    let mut fixture = backfilling();
    while fixture.index.insert_pending_vector() {}
    fixture.delete("large");
    fixture.set_json("new", "[[2000],[3000],[4000]]");
    let mut steps = 0;
    while fixture.index.has_stale_vectors() {
        fixture.check(&[(NEAREST, "small"), (NEAR, "")]);
        fixture.index.remove_stale_vector();
        steps += 1;
    }
    assert!(steps > 50);
    fixture.set_param("vector", blob(&[4000.0]));
    fixture.check(&[(NEAR, "new")]);
}
