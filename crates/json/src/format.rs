//! Writes values as JSON text with optional whitespace, up to a size limit.

use crate::string::write_quoted;
use crate::{TooLarge, ValueRef};

/// The whitespace options of JSON.GET. The default is compact text.
#[derive(Clone, Copy, Debug, Default)]
pub struct Style<'a> {
    /// Written once for each level of nesting at the start of a line.
    pub indent: &'a [u8],
    pub newline: &'a [u8],
    /// Written between a member's name and its value.
    pub space: &'a [u8],
}

impl Style<'_> {
    #[inline]
    pub fn is_compact(&self) -> bool {
        self.indent.is_empty() && self.newline.is_empty() && self.space.is_empty()
    }
}

/// Builds JSON text from existing values. Every method fails if the text would exceed the limit.
pub struct Writer<'a> {
    out: Vec<u8>,
    style: Style<'a>,
    bytes_max: usize,
    depth: usize,
    /// Whether the innermost open container has no child yet.
    is_first: bool,
}

impl<'a> Writer<'a> {
    pub fn new(style: Style<'a>, bytes_max: usize) -> Self {
        Self { out: Vec::new(), style, bytes_max, depth: 0, is_first: true }
    }

    pub fn finish(self) -> Vec<u8> {
        self.out
    }

    pub fn value(&mut self, value: ValueRef<'_>) -> Result<(), TooLarge> {
        if self.style.is_compact() || !value.is_container() {
            return self.write(value.text);
        }
        self.open(value.text[0])?;
        for child in value.children() {
            self.begin_child(child.name)?;
            self.value(child.value)?;
        }
        self.close(value.text[value.text.len() - 1])
    }

    /// Writes an array of `values`.
    pub fn array<'v>(&mut self, values: impl IntoIterator<Item = ValueRef<'v>>) -> Result<(), TooLarge> {
        self.open(b'[')?;
        for value in values {
            self.begin_child(&[])?;
            self.value(value)?;
        }
        self.close(b']')
    }

    pub fn begin_object(&mut self) -> Result<(), TooLarge> {
        self.open(b'{')
    }

    /// Starts a member of the open object. Its value must follow.
    pub fn name(&mut self, name: &str) -> Result<(), TooLarge> {
        let mut quoted = Vec::new();
        write_quoted(&mut quoted, name);
        self.begin_child(&quoted)
    }

    pub fn end_object(&mut self) -> Result<(), TooLarge> {
        self.close(b'}')
    }

    fn open(&mut self, bracket: u8) -> Result<(), TooLarge> {
        (self.depth, self.is_first) = (self.depth + 1, true);
        self.write(&[bracket])
    }

    fn close(&mut self, bracket: u8) -> Result<(), TooLarge> {
        self.depth -= 1;
        if !std::mem::take(&mut self.is_first) {
            self.begin_line()?;
        }
        self.write(&[bracket])
    }

    fn begin_child(&mut self, quoted_name: &[u8]) -> Result<(), TooLarge> {
        if !std::mem::take(&mut self.is_first) {
            self.write(b",")?;
        }
        self.begin_line()?;
        if quoted_name.is_empty() {
            return Ok(());
        }
        [quoted_name, b":", self.style.space].into_iter().try_for_each(|part| self.write(part))
    }

    fn begin_line(&mut self) -> Result<(), TooLarge> {
        self.write(self.style.newline)?;
        let levels = if self.style.indent.is_empty() { 0 } else { self.depth };
        (0..levels).try_for_each(|_| self.write(self.style.indent))
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), TooLarge> {
        if self.out.len() + bytes.len() > self.bytes_max {
            return Err(TooLarge);
        }
        self.out.extend_from_slice(bytes);
        Ok(())
    }
}
