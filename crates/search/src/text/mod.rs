//! Text analysis: tokenization, stemming and term patterns.

mod language;
mod pattern;
mod tokenizer;

pub use language::Language;
pub(crate) use language::is_stem;
pub(crate) use pattern::Pattern;
pub(crate) use tokenizer::{DEFAULT_STOPWORDS, is_word_byte, lowercase, read_word, unescape, words};
