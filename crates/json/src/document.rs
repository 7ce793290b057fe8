//! An owned JSON document.

use crate::outline::{Change, OUTLINED_BYTES_MIN, Outline};
use crate::{Normalizer, ParseError, Patch, ValueRef, cbor};

/// Up to this many replacements are made in place. Each moves the rest of the text, so more of them are
/// cheaper in one pass that rebuilds the document.
const IN_PLACE_SPLICES_MAX: usize = 16;

/// A JSON value as normalised text, with an outline if it is large.
#[derive(Clone, Debug)]
pub struct Document {
    text: Vec<u8>,
    outline: Option<Box<Outline>>,
}

impl Document {
    /// Parses JSON text.
    ///
    /// # Errors
    /// Fails if `input` is not one JSON value within the limits on depth and size.
    pub fn parse(input: &[u8]) -> Result<Self, ParseError> {
        let mut text = Vec::with_capacity(input.len());
        Normalizer::new().normalize(input, &mut text)?;
        Ok(Self::from_normalized(text))
    }

    /// Decodes the CBOR form that Redis 8.8 and later save.
    ///
    /// # Errors
    /// Fails if `input` is not one CBOR item that JSON can represent within the limits.
    pub fn from_cbor(input: &[u8]) -> Result<Self, ParseError> {
        Self::parse(&cbor::to_json(input)?)
    }

    /// Takes the output of [`Normalizer`] or [`ValueRef::as_json`]. Other text may cause a panic.
    pub fn from_normalized(mut text: Vec<u8>) -> Self {
        text.shrink_to_fit();
        Self { outline: outline_of(&text), text }
    }

    #[inline]
    pub fn root(&self) -> ValueRef<'_> {
        ValueRef { text: &self.text, outline: self.outline.as_deref() }
    }

    /// Returns the memory usage, including `Self`, in constant time.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.text.capacity() + self.outline.as_deref().map_or(0, Outline::memory_bytes)
    }

    /// Lets `relocate` move the text to another allocation. It must not change the text.
    pub fn relocate(&mut self, relocate: impl FnOnce(&mut Vec<u8>) -> bool) {
        relocate(&mut self.text);
    }

    /// Applies a patch that was planned for the current content of this document.
    pub fn apply(&mut self, patch: &Patch) {
        if patch.splices().len() > IN_PLACE_SPLICES_MAX {
            *self = patch.to_document(self.root());
            return;
        }
        for (range, replacement) in patch.splices().rev() {
            let change =
                Change { start: range.start, old_end: range.end, new_end: range.start + replacement.len() };
            self.splice(change, replacement);
            match &mut self.outline {
                Some(outline) if change.start > 0 && self.text[0] != b'"' => {
                    outline.update(&self.text, change)
                }
                outline => *outline = outline_of(&self.text),
            }
        }
        if self.text.len() < self.text.capacity() / 2 {
            self.text.shrink_to_fit();
        }
    }

    fn splice(&mut self, change: Change, replacement: &[u8]) {
        let old_len = self.text.len();
        let new_len = old_len + change.new_end - change.old_end;
        if new_len > self.text.capacity() {
            // Doubling would waste up to half of the memory of a large document.
            self.text.reserve_exact(new_len - old_len + old_len / 8);
        }
        if new_len != old_len {
            self.text.resize(new_len.max(old_len), 0);
            self.text.copy_within(change.old_end..old_len, change.new_end);
            self.text.truncate(new_len);
        }
        self.text[change.start..change.new_end].copy_from_slice(replacement);
    }
}

fn outline_of(text: &[u8]) -> Option<Box<Outline>> {
    if text.len() < OUTLINED_BYTES_MIN { None } else { Outline::build(text).1 }
}
