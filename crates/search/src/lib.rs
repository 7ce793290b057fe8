//! Secondary indexes over hashes and JSON documents. This crate does no I/O and does not depend on the engine.

mod arguments;
mod budget;
mod catalog;
mod cursors;
mod definition;
mod document;
mod error;
mod expression;
mod index;
mod info;
mod pipeline;
mod query;
mod reply;
mod request;
#[cfg(test)]
mod testing;
mod text;

pub use arguments::Arguments;
pub use budget::Budget;
pub use catalog::{Catalog, Change};
pub use cursors::{CursorOptions, CursorRows, Cursors};
pub use definition::{Definition, Field, FieldKind, KeyType, Source, VamanaOptions, VectorField};
pub use document::{Document, Documents, HashFields};
pub use error::{Error, Result};
pub use index::{DocId, Index, IndexStats, SortValue};
pub use info::info_reply;
pub use query::{Hit, Knn, Matches, QueryOptions, Scorer};
pub use reply::{Protocol, Reply};
pub use request::{Command, Output, Partial, Request};
pub use text::{Language, Synonyms};
