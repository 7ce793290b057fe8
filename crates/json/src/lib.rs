//! JSON documents: the storage format, paths and edits. This crate does not depend on the engine.
//!
//! A document is stored as *normalised text*: JSON without whitespace or duplicate member names, and with one
//! spelling for each string and number. A [`ValueRef`] is a slice of that text. A large [`Document`] also has
//! an outline, which records the positions of its large values. A modification is first planned as a
//! [`Patch`], which can fail, and then applied, which cannot.

mod cbor;
mod document;
mod draft;
pub mod edit;
mod error;
mod format;
mod member_index;
mod merge;
mod normalize;
mod number;
mod outline;
mod patch;
mod path;
mod scan;
mod string;
mod value;

pub use document::Document;
pub use draft::Draft;
pub use error::{EditError, ParseError, PathError, TooLarge};
pub use format::{Style, Writer};
pub use member_index::MemberIndexes;
pub use normalize::Normalizer;
pub use number::Number;
pub use patch::Patch;
pub use path::{Match, Path, PathBudget};
pub use value::{Kind, ValueRef};

/// Maximum number of nested arrays and objects.
pub const DEPTH_MAX: usize = 128;
/// Maximum length of a document's text. Its DUMP payload fits in the default `proto-max-bulk-len`.
pub const DOCUMENT_BYTES_MAX: usize = 500 << 20;

/// Returns the maximum length of the text that one command may generate from `input_bytes` of JSON.
pub fn output_bytes_max(input_bytes: usize) -> usize {
    input_bytes.saturating_mul(16).saturating_add(64 << 20).min(1 << 30)
}
