//! Small lists, stored inline in their keyspace entry: a 2-byte element count followed by the encoded
//! elements.

use super::element::{Element, EncodedElement, first_element_size, listpack_bytes, offset_of_index};
use super::limits::{Fill, LISTPACK_OVERHEAD_BYTES};
use super::{End, Iter, iter_encoded};

/// A read-only view of a packed list.
#[derive(Clone, Copy, Debug)]
pub struct PackedList<'a>(&'a [u8]);

impl<'a> PackedList<'a> {
    /// Size of the element count that precedes the elements.
    pub const COUNT_BYTES: usize = 2;

    /// The empty list. It is never stored under a key.
    pub const EMPTY: PackedList<'static> = PackedList(&[0; Self::COUNT_BYTES]);

    /// Wraps the value bytes of a keyspace entry.
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Returns the complete encoding, including the count.
    #[inline]
    pub fn bytes(self) -> &'a [u8] {
        self.0
    }

    #[inline]
    pub fn len(self) -> usize {
        usize::from(u16::from_le_bytes([self.0[0], self.0[1]]))
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Returns the encoded elements.
    #[inline]
    pub fn elements(self) -> &'a [u8] {
        &self.0[Self::COUNT_BYTES..]
    }

    /// Returns the offset of element `index` in `bytes()`. For `index == len()`, returns the end offset.
    #[inline]
    pub fn offset_of_index(self, index: usize) -> usize {
        Self::COUNT_BYTES + offset_of_index(self.elements(), self.len(), index)
    }

    /// Iterates from element `index` towards one end. The iterator is empty if `index` is out of range.
    #[inline]
    pub fn iter(self, index: usize, towards: End) -> Iter<'a> {
        if index >= self.len() {
            return iter_encoded(&[], 0, towards);
        }
        let offset = offset_of_index(self.elements(), self.len(), index + usize::from(towards == End::Left));
        iter_encoded(self.elements(), offset, towards)
    }

    /// Returns the element at `index`.
    #[inline]
    pub fn get(self, index: usize) -> Option<Element<'a>> {
        self.iter(index, End::Right).next()
    }

    /// Returns true if adding `count` elements with a total size of `bytes` would exceed `fill`.
    pub fn would_exceed(self, fill: Fill, bytes: usize, count: usize) -> bool {
        // A listpack entry is at most 10/7 the size of our encoding, so the exact size is only needed near
        // the limit.
        let upper_bound = self.0.len() + self.0.len() / 2 + LISTPACK_OVERHEAD_BYTES;
        if !fill.is_exceeded(upper_bound + bytes, self.len() + count) {
            return false;
        }
        let exact_bytes = listpack_bytes(self.elements()) + LISTPACK_OVERHEAD_BYTES;
        fill.is_exceeded(exact_bytes + bytes, self.len() + count)
    }

    /// Returns the encoded elements without the `limit` matches of `value` that are nearest to the end
    /// `from`. Also returns the number of matches removed.
    pub fn without_matches(self, value: &EncodedElement<'_>, from: End, limit: usize) -> (Vec<u8>, usize) {
        let equal = self.raw_elements().filter(|raw| value.matches(raw)).count();
        let to_remove = equal.min(limit);
        let mut skip = if from == End::Left { 0 } else { equal - to_remove };
        let mut removed = 0;
        let mut remaining = Vec::with_capacity(self.0.len());
        for raw in self.raw_elements() {
            if removed < to_remove && value.matches(raw) {
                if skip == 0 {
                    removed += 1;
                    continue;
                }
                skip -= 1;
            }
            remaining.extend_from_slice(raw);
        }
        (remaining, removed)
    }

    fn raw_elements(self) -> impl Iterator<Item = &'a [u8]> {
        let mut rest = self.elements();
        std::iter::from_fn(move || {
            let size = (!rest.is_empty()).then(|| first_element_size(rest))?;
            let (raw, tail) = rest.split_at(size);
            rest = tail;
            Some(raw)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn packed(values: &[&str]) -> Vec<u8> {
        let mut bytes = (values.len() as u16).to_le_bytes().to_vec();
        for value in values {
            bytes.extend(EncodedElement::new(value.as_bytes()).pieces().concat());
        }
        bytes
    }

    #[test]
    fn matching_elements_can_be_removed_from_either_end() {
        let bytes = packed(&["a", "10", "a", "b", "a"]);
        let list = PackedList::new(&bytes);
        let without = |from, limit| {
            let (remaining, removed) = list.without_matches(&EncodedElement::new(b"a"), from, limit);
            let texts = iter_encoded(&remaining, 0, End::Right)
                .map(|element| String::from_utf8(element.to_vec()).unwrap());
            (texts.collect::<Vec<_>>().join(" "), removed)
        };
        assert_eq!(without(End::Left, 2), ("10 b a".to_owned(), 2));
        assert_eq!(without(End::Right, 2), ("a 10 b".to_owned(), 2));
        assert_eq!(without(End::Right, 9), ("10 b".to_owned(), 3));
        assert_eq!(without(End::Left, 0), ("a 10 a b a".to_owned(), 0));
    }

    #[test]
    fn size_limit_check_is_exact_to_the_byte() {
        let values = vec!["x"; 100];
        let bytes = packed(&values);
        let list = PackedList::new(&bytes);
        // In a listpack, these take 300 bytes plus 7 bytes of overhead.
        assert!(!list.would_exceed(Fill::new(-1), 4096 - 307, 1));
        assert!(list.would_exceed(Fill::new(-1), 4096 - 306, 1));
        assert!(!list.would_exceed(Fill::new(101), 10, 1));
        assert!(list.would_exceed(Fill::new(101), 10, 2));
    }
}
