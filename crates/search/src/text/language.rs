//! Languages and their Snowball stemmers.

use rust_stemmers::{Algorithm, Stemmer};

use crate::error::excerpt;
use crate::{Error, Result};

/// Stems share a dictionary with words and start with this byte, which the tokenizer never emits.
const STEM_MARKER: u8 = 1;
/// Shorter words are not stemmed, as in Redis. Longer ones are identifiers, not language.
const STEMMED_BYTES: std::ops::RangeInclusive<usize> = 4..=64;

const LANGUAGES: [(&str, Algorithm); 18] = [
    ("english", Algorithm::English),
    ("arabic", Algorithm::Arabic),
    ("danish", Algorithm::Danish),
    ("dutch", Algorithm::Dutch),
    ("finnish", Algorithm::Finnish),
    ("french", Algorithm::French),
    ("german", Algorithm::German),
    ("greek", Algorithm::Greek),
    ("hungarian", Algorithm::Hungarian),
    ("italian", Algorithm::Italian),
    ("norwegian", Algorithm::Norwegian),
    ("portuguese", Algorithm::Portuguese),
    ("romanian", Algorithm::Romanian),
    ("russian", Algorithm::Russian),
    ("spanish", Algorithm::Spanish),
    ("swedish", Algorithm::Swedish),
    ("tamil", Algorithm::Tamil),
    ("turkish", Algorithm::Turkish),
];

/// A language that has a stemmer. The default is English.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Language(usize);

impl Language {
    pub fn parse(name: &[u8]) -> Result<Self> {
        let index = LANGUAGES.iter().position(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes()));
        index
            .map(Self)
            .ok_or_else(|| Error::invalid(format!("Invalid or unsupported language `{}`", excerpt(name))))
    }

    pub fn name(self) -> &'static str {
        LANGUAGES[self.0].0
    }

    /// Returns the dictionary term for the stem of `word`: a marker byte, then the stem.
    /// A word that is not stemmed is its own stem.
    pub(crate) fn stem_term(self, word: &[u8]) -> Vec<u8> {
        self.distinct_stem_term(word).unwrap_or_else(|| [&[STEM_MARKER], word].concat())
    }

    /// Like [`Self::stem_term`], but `None` for a word that is its own stem.
    pub(crate) fn distinct_stem_term(self, word: &[u8]) -> Option<Vec<u8>> {
        let word = str::from_utf8(word).ok().filter(|word| STEMMED_BYTES.contains(&word.len()))?;
        let stem = Stemmer::create(LANGUAGES[self.0].1).stem(word);
        (stem != word && !stem.is_empty()).then(|| [&[STEM_MARKER], stem.as_bytes()].concat())
    }
}

/// True if a term of the text dictionary is a stem and not a word.
pub(crate) fn is_stem(term: &[u8]) -> bool {
    term.first() == Some(&STEM_MARKER)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_stem(language: &str, word: &str, stem: &str) {
        let term = Language::parse(language.as_bytes()).unwrap().stem_term(word.as_bytes());
        assert_eq!(str::from_utf8(&term[1..]), Ok(stem), "{word} in {language}");
    }

    /// Each node builds its own indexes, so a changed stem would make results depend on the node's release.
    #[test]
    fn stems_are_stable_across_releases() {
        let samples: [_; LANGUAGES.len()] = [
            ("english", "arrangement", "arrang"),
            ("arabic", "والمعلمون", "والمعلم"),
            ("danish", "undersøgelserne", "undersøg"),
            ("dutch", "mogelijkheden", "mogelijk"),
            ("finnish", "aiheeseensa", "aihees"),
            ("french", "arméniennes", "arménien"),
            ("german", "häusern", "haus"),
            ("greek", "ανθρώπους", "ανθρωπ"),
            ("hungarian", "házakban", "ház"),
            ("italian", "accogliendo", "accogl"),
            ("norwegian", "asymmetrien", "asymmetri"),
            ("portuguese", "alimentaram", "aliment"),
            ("romanian", "amintirilor", "amintir"),
            ("russian", "бесконечною", "бесконечн"),
            ("spanish", "afinaciones", "afin"),
            ("swedish", "flickorna", "flick"),
            ("tamil", "மரங்கள்", "மரங்"),
            ("turkish", "kitapları", "kitap"),
        ];
        for (language, word, stem) in samples {
            assert_stem(language, word, stem);
        }
    }

    #[test]
    fn greek_word_that_loses_several_suffixes_is_stemmed() {
        assert_stem("greek", "αντίθετε", "αντιθετ");
    }
}
