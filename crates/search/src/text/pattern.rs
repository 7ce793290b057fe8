//! Patterns that select terms from a dictionary.

use std::fmt;

use memchr::memmem;

/// An element of a wildcard pattern.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Glob {
    Literal(char),
    AnyChar,
    AnyRun,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Pattern {
    Exact(Vec<u8>),
    Prefix(Vec<u8>),
    Suffix(Vec<u8>),
    Infix(Vec<u8>),
    Wildcard(Vec<Glob>),
    /// The terms within a Levenshtein distance.
    Fuzzy {
        word: Vec<char>,
        distance: usize,
    },
}

impl Pattern {
    /// The pattern for `text` with an optional `*` before and after it.
    pub(crate) fn affix(text: Vec<u8>, has_leading_star: bool, has_trailing_star: bool) -> Self {
        match (has_leading_star, has_trailing_star) {
            (false, false) => Self::Exact(text),
            (false, true) => Self::Prefix(text),
            (true, false) => Self::Suffix(text),
            (true, true) => Self::Infix(text),
        }
    }

    /// Parses `*`, `?` and backslash escapes.
    pub(crate) fn wildcard(text: &[u8]) -> Self {
        let text = String::from_utf8_lossy(text);
        let mut chars = text.chars();
        let next = || {
            Some(match chars.next()? {
                '*' => Glob::AnyRun,
                '?' => Glob::AnyChar,
                '\\' => Glob::Literal(chars.next().unwrap_or('\\')),
                literal => Glob::Literal(literal),
            })
        };
        Self::Wildcard(std::iter::from_fn(next).collect())
    }

    /// The bytes with which every matching term starts.
    pub(crate) fn fixed_prefix(&self) -> Vec<u8> {
        match self {
            Self::Exact(text) | Self::Prefix(text) => text.clone(),
            Self::Wildcard(globs) => {
                let literal =
                    |glob: &Glob| if let Glob::Literal(letter) = glob { Some(*letter) } else { None };
                globs.iter().map_while(literal).collect::<String>().into_bytes()
            }
            _ => Vec::new(),
        }
    }

    /// An upper bound on the cost of [`Self::matches`], in units of the query budget.
    pub(crate) fn cost(&self, term: &[u8]) -> usize {
        let steps_per_byte = match self {
            Self::Wildcard(globs) => globs.len(),
            Self::Fuzzy { word, .. } => word.len(),
            _ => 1,
        };
        1 + term.len().saturating_mul(steps_per_byte) / 64
    }

    pub(crate) fn matches(&self, term: &[u8]) -> bool {
        match self {
            Self::Exact(text) => term == text,
            Self::Prefix(text) => term.starts_with(text),
            Self::Suffix(text) => term.ends_with(text),
            Self::Infix(text) => memmem::find(term, text).is_some(),
            Self::Wildcard(globs) => matches_globs(globs, &String::from_utf8_lossy(term)),
            Self::Fuzzy { word, distance } => {
                is_within_distance(word, &String::from_utf8_lossy(term), *distance)
            }
        }
    }
}

/// The notation of `FT.EXPLAIN`.
impl fmt::Display for Pattern {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lossy = String::from_utf8_lossy;
        match self {
            Self::Exact(text) if text.is_empty() => out.write_str("\"\""),
            Self::Exact(text) => out.write_str(&lossy(text)),
            Self::Prefix(text) => write!(out, "PREFIX{{{}*}}", lossy(text)),
            Self::Suffix(text) => write!(out, "SUFFIX{{*{}}}", lossy(text)),
            Self::Infix(text) => write!(out, "INFIX{{*{}*}}", lossy(text)),
            Self::Wildcard(globs) => {
                let symbol = |glob: &Glob| match glob {
                    Glob::Literal(letter) => *letter,
                    Glob::AnyChar => '?',
                    Glob::AnyRun => '*',
                };
                write!(out, "WILDCARD{{{}}}", globs.iter().map(symbol).collect::<String>())
            }
            Self::Fuzzy { word, .. } => write!(out, "FUZZY{{{}}}", String::from_iter(word)),
        }
    }
}

/// Backtracks only to the most recent `*`, which bounds the time by the product of the two lengths.
fn matches_globs(mut globs: &[Glob], text: &str) -> bool {
    let mut text = text.chars();
    let mut retry = None;
    loop {
        if let [Glob::AnyRun, rest @ ..] = globs {
            globs = rest;
            retry = Some((globs, text.clone()));
            continue;
        }
        match (globs.first(), text.next()) {
            (None, None) => return true,
            (Some(&glob), Some(letter)) if glob == Glob::AnyChar || glob == Glob::Literal(letter) => {
                globs = &globs[1..];
            }
            _ => {
                let Some((retry_globs, retry_text)) = &mut retry else { return false };
                if retry_text.next().is_none() {
                    return false;
                }
                (globs, text) = (retry_globs, retry_text.clone());
            }
        }
    }
}

fn is_within_distance(word: &[char], term: &str, distance_max: usize) -> bool {
    if term.chars().count().abs_diff(word.len()) > distance_max {
        return false;
    }
    let mut row: Vec<usize> = (0..=word.len()).collect();
    for letter in term.chars() {
        let mut diagonal = row[0];
        row[0] += 1;
        for (index, &other) in word.iter().enumerate() {
            let distance = (diagonal + usize::from(letter != other)).min(row[index].min(row[index + 1]) + 1);
            diagonal = std::mem::replace(&mut row[index + 1], distance);
        }
        if row.iter().all(|&distance| distance > distance_max) {
            return false;
        }
    }
    row[word.len()] <= distance_max
}
