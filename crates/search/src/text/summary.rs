//! Marks the matching words of a text, and shortens the text to the fragments around them.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::ops::Range;

use super::is_word_byte;

/// Matches that are at most this many words apart share a fragment.
const FRAGMENT_GAP_MAX: usize = 8;
/// Context is requested in words and measured in bytes. Redis uses the same factor.
const BYTES_PER_WORD: usize = 6;

/// A word that matches the query.
pub(crate) struct Match {
    pub bytes: Range<usize>,
    /// The number of earlier words other than stopwords.
    pub position: usize,
    /// Identifies the word or the stem that matches.
    pub term: u32,
    /// The inverse document frequency of that term.
    pub rarity: u32,
}

/// The strings before and after each match.
#[derive(Default)]
pub(crate) struct Tags {
    pub open: Vec<u8>,
    pub close: Vec<u8>,
}

/// The options of `SUMMARIZE`.
pub(crate) struct Summary {
    pub fragment_count: usize,
    pub context_words: usize,
    pub separator: Vec<u8>,
}

/// Returns a range of `text` with tags around the `matches`, which must be within that range.
pub(crate) fn highlight(text: &[u8], range: Range<usize>, matches: &[Match], tags: &Tags) -> Vec<u8> {
    let (mut out, mut at) = (Vec::with_capacity(range.len()), range.start);
    for Match { bytes, .. } in matches {
        for part in [&text[at..bytes.start], &tags.open[..], &text[bytes.clone()], &tags.close[..]] {
            out.extend_from_slice(part);
        }
        at = bytes.end;
    }
    out.extend_from_slice(&text[at..range.end]);
    out
}

impl Summary {
    /// Returns the fragments whose distinct terms have the highest total rarity, in the order of the text.
    pub(crate) fn fragments(&self, text: &[u8], matches: &[Match], tags: &Tags) -> Vec<u8> {
        let mut fragments: Vec<_> =
            matches.chunk_by(|left, right| right.position - left.position <= FRAGMENT_GAP_MAX).collect();
        fragments.sort_by_cached_key(|fragment| {
            let terms: HashSet<_> = fragment.iter().map(|found| (found.term, found.rarity)).collect();
            Reverse(terms.into_iter().map(|(_, rarity)| rarity).sum::<u32>())
        });
        fragments.truncate(self.fragment_count);
        fragments.sort_unstable_by_key(|fragment| fragment[0].position);
        let (mut out, mut previous_end) = (Vec::new(), 0);
        for (index, fragment) in fragments.iter().enumerate() {
            let next_start = fragments.get(index + 1).map_or(text.len() - 1, |next| next[0].bytes.start);
            let range = self.context(text, fragment, previous_end, next_start);
            out.extend(collapse_spaces(&highlight(text, range, fragment, tags)));
            out.extend_from_slice(&self.separator);
            previous_end = fragment[fragment.len() - 1].bytes.end;
        }
        out
    }

    /// Returns the start of a text without matches, about as long as all fragments together.
    pub(crate) fn head(&self, text: &[u8]) -> Vec<u8> {
        let words = self.context_words.saturating_mul(self.fragment_count).saturating_add(1);
        let head = match text.get(..words.saturating_mul(BYTES_PER_WORD)) {
            Some(head) if head.len() < text.len() => match head.iter().rposition(|&byte| !is_word_byte(byte))
            {
                Some(separator) => &head[..=separator],
                None => head.utf8_chunks().next().map_or(head, |chunk| chunk.valid().as_bytes()),
            },
            _ => text,
        };
        collapse_spaces(head.trim_ascii_end())
    }

    /// Returns the range of a fragment with its context, which is within the bytes `first` to `last`. As in Redis,
    /// the word at either limit counts as incomplete and is omitted.
    fn context(&self, text: &[u8], fragment: &[Match], first: usize, last: usize) -> Range<usize> {
        let (head, tail) = (&fragment[0], &fragment[fragment.len() - 1]);
        let (start, end) = (head.bytes.start, tail.bytes.end);
        let inner_words = tail.position - head.position + 1 - fragment.len();
        if inner_words >= self.context_words {
            return start..end;
        }
        let reach = ((self.context_words - inner_words) / 2).saturating_mul(BYTES_PER_WORD);
        let is_word = |at: &usize| is_word_byte(text[*at]);
        let before = start.saturating_sub(reach).max(first)..start;
        let after = end..end.saturating_add(reach).min(last) + 1;
        let shortest_end = after.end.min(end + 1);
        let start = before.skip_while(is_word).find(is_word).unwrap_or(start);
        start..after.rev().skip_while(is_word).find(is_word).map_or(shortest_end, |at| at + 1)
    }
}

/// Replaces each run of white space with one space.
fn collapse_spaces(text: &[u8]) -> Vec<u8> {
    let mut out: Vec<u8> =
        text.iter().map(|&byte| if byte.is_ascii_whitespace() { b' ' } else { byte }).collect();
    out.dedup_by(|byte, previous| *byte == b' ' && *previous == b' ');
    out
}
