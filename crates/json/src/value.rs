//! Read access to a value in normalised text.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::HashMap;

use crate::Number;
use crate::outline::{Mark, Outline};
use crate::scan::{container_end, string_end, value_end};
use crate::string::unquote;

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Null,
    Bool,
    Integer,
    /// A number that is stored as a double.
    Number,
    String,
    Array,
    Object,
}

impl Kind {
    /// Returns the name that JSON.TYPE reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool => "boolean",
            Self::Integer => "integer",
            Self::Number => "number",
            Self::String => "string",
            Self::Array => "array",
            Self::Object => "object",
        }
    }
}

/// A borrowed JSON value.
#[derive(Clone, Copy, Debug)]
pub struct ValueRef<'a> {
    pub(crate) text: &'a [u8],
    pub(crate) outline: Option<&'a Outline>,
}

impl<'a> ValueRef<'a> {
    /// Wraps the output of [`crate::Normalizer`] or [`Self::as_json`]. The methods may panic on other text.
    #[inline]
    pub fn from_normalized(text: &'a [u8]) -> Self {
        Self { text, outline: None }
    }

    pub fn kind(self) -> Kind {
        match self.text[0] {
            b'n' => Kind::Null,
            b't' | b'f' => Kind::Bool,
            b'"' => Kind::String,
            b'[' => Kind::Array,
            b'{' => Kind::Object,
            _ if self.text.iter().any(|byte| matches!(byte, b'.' | b'e')) => Kind::Number,
            _ => Kind::Integer,
        }
    }

    pub fn as_bool(self) -> Option<bool> {
        matches!(self.text[0], b't' | b'f').then(|| self.text[0] == b't')
    }

    pub fn as_number(self) -> Option<Number> {
        if matches!(self.text[0], b'-' | b'0'..=b'9') { Number::parse(self.text) } else { None }
    }

    /// Returns the value of an integer or a double.
    pub fn as_f64(self) -> Option<f64> {
        self.as_number().map(Number::to_f64)
    }

    pub fn as_str(self) -> Option<Cow<'a, str>> {
        (self.text[0] == b'"').then(|| unquote(self.text))
    }

    /// Returns the value as compact JSON text, which is UTF-8.
    #[inline]
    pub fn as_json(self) -> &'a [u8] {
        self.text
    }

    /// Appends the value as compact JSON text.
    pub fn write_json(self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.text);
    }

    /// Returns the elements of an array. Any other value has none.
    pub fn elements(self) -> impl Iterator<Item = ValueRef<'a>> {
        self.children_if(b'[').map(|child| child.value)
    }

    /// Returns the names and values of an object's members, in insertion order. Any other value has none.
    pub fn members(self) -> impl Iterator<Item = (Cow<'a, str>, ValueRef<'a>)> {
        self.children_if(b'{').map(|child| (unquote(child.name), child.value))
    }

    /// Returns the number of elements or members. A scalar has none.
    pub fn child_count(self) -> usize {
        self.outline.map_or_else(|| self.children().count(), |outline| outline.child_count)
    }

    /// Returns the elements of an array, starting at `index`, without scanning a large array from its start.
    pub fn elements_from(self, index: usize) -> impl Iterator<Item = ValueRef<'a>> {
        let (mut children, mut skipped) = (self.children_if(b'['), 0);
        let before = children.marks.partition_point(|mark| mark.index as usize <= index);
        if let Some(mark) = children.marks[..before].last() {
            (children.offset, skipped) = (mark.offset as usize, mark.index as usize);
            children.marks = &children.marks[before - 1..];
        }
        children.skip(index - skipped).map(|child| child.value)
    }

    /// Compares structurally. The order of members is ignored, but `1` differs from `1.0`.
    pub fn is_identical(self, other: ValueRef<'_>) -> bool {
        self.text.len() == other.text.len() && self.equals(other, |_, _| false)
    }

    /// Compares structurally. The order of members is ignored, and `1` equals `1.0`.
    pub(crate) fn is_equivalent(self, other: ValueRef<'_>) -> bool {
        self.equals(other, |left, right| {
            left.as_number().and_then(|left| left.compare(right.as_number()?)) == Some(Ordering::Equal)
        })
    }

    /// `fallback` compares values whose text differs, unless both are arrays or both are objects.
    fn equals(self, other: ValueRef<'_>, fallback: fn(ValueRef<'_>, ValueRef<'_>) -> bool) -> bool {
        match (self.text[0], other.text[0]) {
            _ if self.text == other.text => true,
            (b'[', b'[') => {
                let mut others = other.elements();
                self.elements().all(|left| others.next().is_some_and(|right| left.equals(right, fallback)))
                    && others.next().is_none()
            }
            (b'{', b'{') => {
                let mut others: HashMap<_, _> =
                    other.children().map(|child| (child.name, child.value)).collect();
                self.children().all(|left| {
                    others.remove(left.name).is_some_and(|right| left.value.equals(right, fallback))
                }) && others.is_empty()
            }
            _ => fallback(self, other),
        }
    }

    pub(crate) fn is_container(self) -> bool {
        matches!(self.text[0], b'[' | b'{')
    }

    pub(crate) fn is_empty_container(self) -> bool {
        matches!(self.text, b"[]" | b"{}")
    }

    /// Returns the number of nested containers, which is 0 for a scalar.
    pub(crate) fn depth(self) -> usize {
        if self.is_container() { container_end(self.text, 0).1 } else { 0 }
    }

    pub(crate) fn children(self) -> Children<'a> {
        self.children_if(if self.text[0] == b'{' { b'{' } else { b'[' })
    }

    /// Returns the position of one of this container's children, at the start of its name if it has one.
    pub(crate) fn offset_of(self, child: Child<'_>) -> usize {
        let start = if child.name.is_empty() { child.value.text } else { child.name };
        start.as_ptr().addr() - self.text.as_ptr().addr()
    }

    /// Returns the child at a position from [`Self::offset_of`].
    pub(crate) fn child_at(self, offset: usize) -> Child<'a> {
        let marks = self.children().marks;
        let marks = &marks[marks.partition_point(|mark| (mark.offset as usize) < offset)..];
        Children { text: self.text, offset, marks }.next().expect("a child starts at the offset")
    }

    /// Returns an element of an array. A negative index counts from the end.
    pub(crate) fn element_at(self, index: i64) -> Option<Child<'a>> {
        let index = if index < 0 { index + self.child_count() as i64 } else { index };
        let value = self.elements_from(usize::try_from(index).ok()?).next()?;
        Some(Child { name: &[], value })
    }

    fn children_if(self, bracket: u8) -> Children<'a> {
        if self.text[0] != bracket {
            return Children { text: &[], offset: 0, marks: &[] };
        }
        Children { text: self.text, offset: 1, marks: self.outline.map_or(&[], |outline| &outline.marks) }
    }
}

/// An element or a member.
#[derive(Clone, Copy)]
pub(crate) struct Child<'a> {
    /// A member's normalised name with its quotes. Empty for an element.
    pub name: &'a [u8],
    pub value: ValueRef<'a>,
}

pub(crate) struct Children<'a> {
    text: &'a [u8],
    offset: usize,
    /// The marks at or after `offset`.
    marks: &'a [Mark],
}

impl<'a> Iterator for Children<'a> {
    type Item = Child<'a>;

    #[inline]
    fn next(&mut self) -> Option<Child<'a>> {
        let (text, offset) = (self.text, self.offset);
        if offset + 1 >= text.len() {
            return None;
        }
        let name = if text[0] == b'{' { &text[offset..string_end(text, offset)] } else { &[] };
        let start = offset + name.len() + usize::from(!name.is_empty());
        let mut outline = None;
        if let [mark, rest @ ..] = self.marks
            && mark.offset as usize == offset
        {
            (outline, self.marks) = (mark.outline.as_deref(), rest);
        }
        let end = outline.map_or_else(|| value_end(text, start), |outline| start + outline.text_bytes);
        self.offset = end + 1;
        Some(Child { name, value: ValueRef { text: &text[start..end], outline } })
    }
}
