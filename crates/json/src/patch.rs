//! Planned modifications, as replacements of ranges of a document's text.

use std::ops::Range;

use crate::{DOCUMENT_BYTES_MAX, Document, EditError, Match, ValueRef, output_bytes_max};

/// A validated modification of one document.
#[derive(Debug, Default)]
pub struct Patch {
    /// Sorted and not adjacent. The document is valid after each single splice.
    splices: Vec<Splice>,
    replacements: Vec<u8>,
    new_len: usize,
}

#[derive(Debug)]
struct Splice {
    range: Range<usize>,
    /// A range of `replacements`.
    replacement: Range<usize>,
}

impl Patch {
    pub fn is_empty(&self) -> bool {
        self.splices.is_empty()
    }

    /// Returns the length of the document's text after a patch that is not empty.
    pub fn new_len(&self) -> usize {
        self.new_len
    }

    /// Returns whether the patch removes all children of the root, which is an array or an object.
    pub fn empties_root(&self) -> bool {
        matches!(&self.splices[..], [splice] if splice.range.start == 1 && self.new_len == 2)
    }

    /// Returns a patched copy of the document for which this patch was planned.
    pub fn to_document(&self, root: ValueRef<'_>) -> Document {
        Document::from_normalized(self.to_text(root))
    }

    pub(crate) fn to_text(&self, root: ValueRef<'_>) -> Vec<u8> {
        let (text, mut out, mut copied) = (root.text, Vec::with_capacity(self.new_len), 0);
        for (range, replacement) in self.splices() {
            out.extend_from_slice(&text[copied..range.start]);
            out.extend_from_slice(replacement);
            copied = range.end;
        }
        out.extend_from_slice(&text[copied..]);
        out
    }

    pub(crate) fn splices(
        &self,
    ) -> impl DoubleEndedIterator<Item = (Range<usize>, &[u8])> + ExactSizeIterator {
        self.splices
            .iter()
            .map(|splice| (splice.range.clone(), &self.replacements[splice.replacement.clone()]))
    }
}

/// Collects the changes of a patch in any order. A change inside a replaced or removed range is dropped.
pub(crate) struct PatchBuilder<'a> {
    root: &'a [u8],
    splices: Vec<Splice>,
    replacements: Vec<u8>,
    replacement_bytes_max: usize,
    /// The children to remove, without their commas.
    removals: Vec<Range<usize>>,
}

impl<'a> PatchBuilder<'a> {
    /// `argument_bytes` is the length of the JSON that the command supplies.
    pub(crate) fn new(root: ValueRef<'a>, argument_bytes: usize) -> Self {
        Self {
            root: root.text,
            splices: Vec::new(),
            replacements: Vec::new(),
            replacement_bytes_max: output_bytes_max(root.text.len() + argument_bytes),
            removals: Vec::new(),
        }
    }

    /// Returns the position of a value of this document.
    pub(crate) fn range_of(&self, value: ValueRef<'a>) -> Range<usize> {
        let start = value.text.as_ptr().addr() - self.root.as_ptr().addr();
        start..start + value.text.len()
    }

    /// Replaces `range` with the concatenation of `parts`.
    pub(crate) fn splice(&mut self, range: Range<usize>, parts: &[&[u8]]) -> Result<(), EditError> {
        let start = self.replacements.len();
        if start + parts.iter().map(|part| part.len()).sum::<usize>() > self.replacement_bytes_max {
            return Err(EditError::TooLarge);
        }
        parts.iter().for_each(|part| self.replacements.extend_from_slice(part));
        self.splices.push(Splice { range, replacement: start..self.replacements.len() });
        Ok(())
    }

    pub(crate) fn replace(&mut self, value: ValueRef<'a>, text: &[u8]) -> Result<(), EditError> {
        self.splice(self.range_of(value), &[text])
    }

    /// Inserts `parts` before the closing bracket or quote of `value`.
    pub(crate) fn append(&mut self, value: ValueRef<'a>, parts: &[&[u8]]) -> Result<(), EditError> {
        let last = self.range_of(value).end - 1;
        self.splice(last..last, parts)
    }

    /// Removes a child whose name, if it has one, is `name_bytes` long.
    pub(crate) fn remove(&mut self, value: ValueRef<'a>, name_bytes: usize) {
        let Range { start, end } = self.range_of(value);
        self.removals.push(start - name_bytes - usize::from(name_bytes > 0)..end);
    }

    pub(crate) fn finish(mut self) -> Result<Patch, EditError> {
        self.splice_removals();
        self.splices.sort_by_key(|splice| splice.range.start);
        let mut patch = Patch { new_len: self.root.len(), ..Patch::default() };
        for Splice { range, replacement } in self.splices {
            let start = patch.replacements.len();
            let end = start + replacement.len();
            match patch.splices.last_mut() {
                Some(last) if range.start < last.range.end => continue,
                Some(last) if range.start == last.range.end => {
                    (last.range.end, last.replacement.end) = (range.end, end)
                }
                _ => patch.splices.push(Splice { range: range.clone(), replacement: start..end }),
            }
            patch.new_len = patch.new_len + replacement.len() - range.len();
            patch.replacements.extend_from_slice(&self.replacements[replacement]);
        }
        if patch.new_len > DOCUMENT_BYTES_MAX { Err(EditError::TooLarge) } else { Ok(patch) }
    }

    /// Joins neighbouring removals, and extends each run by one comma.
    fn splice_removals(&mut self) {
        self.removals.sort_unstable_by_key(|range| range.start);
        self.removals.dedup_by(|next, run| {
            let is_joined = next.start <= run.end + 1;
            if is_joined {
                run.end = run.end.max(next.end);
            }
            is_joined
        });
        for mut range in self.removals.drain(..) {
            if self.root[range.end] == b',' {
                range.end += 1;
            } else if self.root[range.start - 1] == b',' {
                range.start -= 1;
            }
            self.splices.push(Splice { range, replacement: 0..0 });
        }
    }
}

/// Sorts matches by position, and drops each one that repeats another or is inside another.
pub(crate) fn keep_outermost(matches: &mut Vec<Match<'_>>) {
    matches.sort_unstable_by_key(|found| found.value.text.as_ptr());
    matches.dedup_by(|next, kept| kept.value.text.as_ptr_range().contains(&next.value.text.as_ptr()));
}
