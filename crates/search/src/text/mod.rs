//! Text analysis: tokenization, stemming, synonyms, term patterns and summaries.

mod language;
mod pattern;
mod summary;
mod synonyms;
mod tokenizer;

pub use language::Language;
pub(crate) use language::is_stem;
pub(crate) use pattern::Pattern;
pub(crate) use summary::{Match, Summary, Tags, highlight};
pub use synonyms::Synonyms;
pub(crate) use tokenizer::{is_default_stopword, is_word_byte, lowercase, read_word, unescape, words};
