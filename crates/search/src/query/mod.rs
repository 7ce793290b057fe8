//! The query language: parsing, evaluation and scoring.
//!
//! Evaluation reads the posting lists of the most selective clause of an intersection, and tests the other
//! clauses against the records of those candidates, or against further posting lists where that is cheaper.

mod added_fields;
mod candidates;
mod evaluate;
mod explain;
mod inspect;
mod matching;
mod options;
mod parser;
mod scoring;
mod tree;
mod window_scoring;

pub use evaluate::{Hit, Knn, Matches};
pub(crate) use inspect::{BoundQuery, ClauseProfile};
pub use options::QueryOptions;
pub use scoring::Scorer;
