//! Packed sequences: the elements of a small collection stored contiguously, each prefixed with its compact
//! length.
//!
//! A hash is packed as alternating fields and values, and a set is packed as its members. The element count
//! is not stored, because a search scans the sequence anyway. Modifications are expressed as [`Splice`]s,
//! which the keyspace applies to the entry.

use super::length::{LengthPrefix, length_prefix_size, read_length};
use crate::keyspace::Splice;

/// An element and its byte range in the sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Element<'a> {
    pub bytes: &'a [u8],
    /// Offset of the element's length prefix.
    pub start: usize,
    /// Offset of the next element.
    pub end: usize,
}

impl Element<'_> {
    /// Returns the splice that removes the element.
    #[inline]
    pub fn removal_splice(&self) -> Splice<'static> {
        Splice { at: self.start, remove: self.end - self.start, insert: &[] }
    }

    /// Returns the splice that replaces the element. `insert` is the new element's [`LengthPrefix`] followed
    /// by its bytes.
    #[inline]
    pub fn replacement_splice<'p>(&self, insert: &'p [&'p [u8]]) -> Splice<'p> {
        Splice { at: self.start, remove: self.end - self.start, insert }
    }
}

/// Returns the encoded size of an element of `length` bytes.
#[inline]
pub const fn element_bytes(length: usize) -> usize {
    length_prefix_size(length) + length
}

/// Appends an element.
#[inline]
pub fn push(out: &mut Vec<u8>, element: &[u8]) {
    out.extend_from_slice(LengthPrefix::new(element.len()).as_bytes());
    out.extend_from_slice(element);
}

/// Returns the element at offset `at`, or `None` at the end of the sequence.
#[inline]
pub fn element_at(packed: &[u8], at: usize) -> Option<Element<'_>> {
    if at >= packed.len() {
        return None;
    }
    let (length, prefix) = read_length(&packed[at..]);
    let start = at + prefix;
    let end = start + length;
    Some(Element { bytes: &packed[start..end], start: at, end })
}

/// Iterates over all elements in order.
#[inline]
pub fn elements(packed: &[u8]) -> Elements<'_> {
    Elements { packed, at: 0 }
}

/// Iterates from offset `at`, which must be an element boundary.
#[inline]
pub fn elements_from(packed: &[u8], at: usize) -> Elements<'_> {
    Elements { packed, at }
}

/// Counts the elements by scanning the entire sequence.
pub fn count(packed: &[u8]) -> usize {
    let mut at = 0;
    let mut count = 0;
    while at < packed.len() {
        let (length, prefix) = read_length(&packed[at..]);
        at += prefix + length;
        count += 1;
    }
    count
}

/// Returns the element at `index`.
#[inline]
pub fn nth(packed: &[u8], index: usize) -> Option<Element<'_>> {
    elements(packed).nth(index)
}

/// Searches every `stride`-th element for `needle`, starting with the first. A stride of 2 searches the field
/// names of a hash, and 1 searches all elements.
///
/// # Errors
/// If there is no match, returns the number of elements compared.
#[inline]
pub fn find<'a>(packed: &'a [u8], needle: &[u8], stride: usize) -> Result<Element<'a>, usize> {
    let mut at = 0;
    let mut count = 0;
    while at < packed.len() {
        let (length, prefix) = read_length(&packed[at..]);
        let start = at + prefix;
        let end = start + length;
        if length == needle.len() && &packed[start..end] == needle {
            return Ok(Element { bytes: &packed[start..end], start: at, end });
        }
        at = end;
        for _ in 1..stride {
            let (length, prefix) = read_length(&packed[at..]);
            at += prefix + length;
        }
        count += 1;
    }
    Err(count)
}

/// Iterator over the elements of a sequence.
#[derive(Clone, Debug)]
pub struct Elements<'a> {
    packed: &'a [u8],
    at: usize,
}

impl<'a> Iterator for Elements<'a> {
    type Item = Element<'a>;

    #[inline]
    fn next(&mut self) -> Option<Element<'a>> {
        let element = element_at(self.packed, self.at)?;
        self.at = element.end;
        Some(element)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn packed(list: &[Vec<u8>]) -> Vec<u8> {
        let mut bytes = Vec::new();
        list.iter().for_each(|element| push(&mut bytes, element));
        bytes
    }

    fn elements_strategy() -> impl Strategy<Value = Vec<Vec<u8>>> {
        let element = prop_oneof![
            9 => prop::collection::vec(any::<u8>(), 0..4),
            1 => prop::collection::vec(any::<u8>(), 250..260),
        ];
        prop::collection::vec(element, 0..20)
    }

    proptest! {
        #[test]
        fn packed_sequence_round_trips(list in elements_strategy()) {
            let bytes = packed(&list);
            prop_assert_eq!(count(&bytes), list.len());
            prop_assert_eq!(bytes.len(), list.iter().map(|element| element_bytes(element.len())).sum::<usize>());
            let read: Vec<_> = elements(&bytes).map(|element| element.bytes.to_vec()).collect();
            prop_assert_eq!(&read, &list);
            for (index, element) in list.iter().enumerate() {
                let found = nth(&bytes, index).unwrap();
                prop_assert_eq!(found.bytes, element);
                prop_assert_eq!(elements_from(&bytes, found.start).next(), Some(found));
            }
            prop_assert_eq!(nth(&bytes, list.len()), None);
        }

        #[test]
        fn find_returns_the_first_match_or_the_count_of_elements_searched(list in elements_strategy(), index in 0..40usize) {
            let needle = list.get(index).cloned().unwrap_or_else(|| b"not in it".to_vec());
            let bytes = packed(&list);
            let first = list.iter().position(|element| *element == needle).ok_or(list.len());
            prop_assert_eq!(find(&bytes, &needle, 1), first.map(|index| nth(&bytes, index).unwrap()));
            let pairs = &list[..list.len() / 2 * 2];
            let fields: Vec<_> = pairs.iter().step_by(2).collect();
            let first = fields.iter().position(|field| **field == needle).ok_or(fields.len());
            let bytes = packed(pairs);
            prop_assert_eq!(find(&bytes, &needle, 2), first.map(|index| nth(&bytes, 2 * index).unwrap()));
        }

        #[test]
        fn splices_match_the_same_edit_on_a_vec(
            mut list in elements_strategy(),
            index in 0..20usize,
            new in prop::option::of(prop::collection::vec(any::<u8>(), 0..300)),
        ) {
            let mut bytes = packed(&list);
            let index = index.min(list.len());
            let prefix = LengthPrefix::new(new.as_ref().map_or(0, Vec::len));
            let pieces = new.as_ref().map(|new| [prefix.as_bytes(), new]);
            let insert: &[&[u8]] = pieces.as_ref().map_or(&[], |pieces| pieces);
            let splice = match nth(&bytes, index) {
                Some(old) if insert.is_empty() => old.removal_splice(),
                Some(old) => old.replacement_splice(insert),
                None => Splice { at: bytes.len(), remove: 0, insert },
            };
            bytes.splice(splice.at..splice.at + splice.remove, splice.insert.concat());
            list.splice(index..(index + 1).min(list.len()), new);
            prop_assert_eq!(bytes, packed(&list));
        }
    }
}
