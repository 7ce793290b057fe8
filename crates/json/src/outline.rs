//! The outline of a large value: a sparse index of its text, with which a reader skips large children and
//! finds array elements without scanning.

use crate::scan::{string_end, value_end};

/// A value of at least this length has an outline.
pub(crate) const OUTLINED_BYTES_MIN: usize = 4 << 10;
/// The minimum distance between the marks of small children.
const MARK_SPACING_BYTES: usize = 1 << 10;

/// The outline of a string, array or object. Offsets are relative to the value's first byte.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outline {
    pub text_bytes: usize,
    pub child_count: usize,
    /// Every large child and some small ones, in order.
    pub marks: Vec<Mark>,
    /// The memory that the outlines of the children use.
    nested_bytes: usize,
}

/// The position of a child.
#[derive(Clone, Debug)]
pub(crate) struct Mark {
    pub index: u32,
    /// The start of the element, or of the member's name.
    pub offset: u32,
    value_offset: u32,
    pub outline: Option<Box<Outline>>,
}

/// A replacement of `start..old_end` by text that ends at `new_end`.
#[derive(Clone, Copy)]
pub(crate) struct Change {
    pub start: usize,
    pub old_end: usize,
    pub new_end: usize,
}

/// The position of a scan through the children of a container.
struct Cursor {
    offset: usize,
    index: usize,
    last_mark_offset: usize,
}

impl Outline {
    /// Scans the value at the start of `text`. Returns its length and, if it is large, its outline.
    pub(crate) fn build(text: &[u8]) -> (usize, Option<Box<Self>>) {
        let mut outline = Self::default();
        if matches!(text[0], b'[' | b'{') {
            let mut cursor = Cursor { offset: 1, index: 0, last_mark_offset: 0 };
            outline.marks = cursor.scan(text, usize::MAX);
            outline.nested_bytes = nested_bytes(&outline.marks);
            (outline.text_bytes, outline.child_count) = (cursor.offset + 1, cursor.index);
        } else {
            outline.text_bytes = value_end(text, 0);
        }
        (outline.text_bytes, (outline.text_bytes >= OUTLINED_BYTES_MIN).then(|| Box::new(outline)))
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.marks.capacity() * size_of::<Mark>() + self.nested_bytes
    }

    /// Updates the outline of a container after a change between its brackets. `text` starts with the changed
    /// container.
    pub(crate) fn update(&mut self, text: &[u8], change: Change) {
        let before = self.marks.partition_point(|mark| (mark.offset as usize) < change.start);
        let first_moved =
            if self.update_child(before, text, change) { before } else { self.rescan(before, text, change) };
        if change.new_end != change.old_end {
            for mark in &mut self.marks[first_moved..] {
                mark.offset = change.moved(mark.offset as usize) as u32;
                mark.value_offset = change.moved(mark.value_offset as usize) as u32;
            }
        }
        self.text_bytes = change.moved(self.text_bytes);
    }

    /// Passes the change to the last of the first `before` marks, if it is inside that child's brackets.
    fn update_child(&mut self, before: usize, text: &[u8], change: Change) -> bool {
        let Some(Mark { value_offset, outline: Some(child), .. }) = self.marks[..before].last_mut() else {
            return false;
        };
        let base = *value_offset as usize;
        if change.start <= base || change.old_end >= base + child.text_bytes || text[base] == b'"' {
            return false;
        }
        let Change { start, old_end, new_end } = change;
        self.nested_bytes -= child.memory_bytes();
        child.update(
            &text[base..],
            Change { start: start - base, old_end: old_end - base, new_end: new_end - base },
        );
        self.nested_bytes += child.memory_bytes();
        true
    }

    /// Recreates the marks around the change. Returns the position of the first mark after the new ones.
    fn rescan(&mut self, before: usize, text: &[u8], change: Change) -> usize {
        let (mut kept, mut cursor) = (before, Cursor { offset: 1, index: 0, last_mark_offset: 0 });
        if let Some(mark) = self.marks[..before].last() {
            let (offset, index) = (mark.offset as usize, mark.index as usize);
            let end = mark.outline.as_ref().map(|child| mark.value_offset as usize + child.text_bytes);
            if let Some(end) = end.filter(|end| *end <= change.start) {
                let next = end + usize::from(text[end] == b',');
                cursor = Cursor { offset: next, index: index + 1, last_mark_offset: offset };
            } else {
                kept -= 1;
                let last_mark_offset = self.marks[..kept].last().map_or(0, |mark| mark.offset as usize);
                cursor = Cursor { offset, index, last_mark_offset };
            }
        }
        let after = self.marks.partition_point(|mark| (mark.offset as usize) < change.old_end);
        let (stop, old_index) = match self.marks.get(after) {
            Some(mark) => (change.moved(mark.offset as usize), mark.index as usize),
            None => (usize::MAX, self.child_count),
        };
        let marks = cursor.scan(text, stop);
        if cursor.index != old_index {
            for mark in &mut self.marks[after..] {
                mark.index = (mark.index as usize + cursor.index - old_index) as u32;
            }
        }
        self.child_count = self.child_count + cursor.index - old_index;
        self.nested_bytes = self.nested_bytes + nested_bytes(&marks) - nested_bytes(&self.marks[kept..after]);
        let first_moved = kept + marks.len();
        self.marks.splice(kept..after, marks);
        first_moved
    }
}

impl Change {
    /// Returns the new position of a byte that followed the replaced range.
    fn moved(self, offset: usize) -> usize {
        offset + self.new_end - self.old_end
    }
}

impl Cursor {
    /// Advances to offset `stop` or to the container's closing bracket. Returns the marks for that range.
    fn scan(&mut self, text: &[u8], stop: usize) -> Vec<Mark> {
        let mut marks = Vec::new();
        while self.offset < stop && !matches!(text[self.offset], b']' | b'}') {
            let value_offset = if text[0] == b'{' { string_end(text, self.offset) + 1 } else { self.offset };
            let (length, outline) = Outline::build(&text[value_offset..]);
            // Without the distance to `stop`, repeated insertions at one position would each add a mark.
            let is_due = (self.offset - self.last_mark_offset).min(stop - self.offset) >= MARK_SPACING_BYTES;
            if outline.is_some() || is_due {
                let (index, offset) = (self.index as u32, self.offset as u32);
                marks.push(Mark { index, offset, value_offset: value_offset as u32, outline });
                self.last_mark_offset = self.offset;
            }
            let end = value_offset + length;
            self.offset = end + usize::from(text[end] == b',');
            self.index += 1;
        }
        marks
    }
}

fn nested_bytes(marks: &[Mark]) -> usize {
    marks.iter().filter_map(|mark| mark.outline.as_deref()).map(Outline::memory_bytes).sum()
}
