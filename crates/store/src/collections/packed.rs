//! Packed sequences: the elements of a small collection stored contiguously, each prefixed with its compact
//! length.
//!
//! A hash is packed as alternating fields and values, and a set is packed as its members. The element count
//! is not stored, because a search scans the sequence anyway. Modifications are expressed as
//! [`Splice`](crate::keyspace::Splice)s, which the keyspace applies to the entry.

use super::length::{LengthPrefix, length_prefix_size, read_length};

/// An element and its byte range in the sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Element<'a> {
    pub bytes: &'a [u8],
    /// Offset of the element's length prefix.
    pub start: usize,
    /// Offset of the next element.
    pub end: usize,
}

/// Returns the encoded size of an element of `length` bytes.
#[inline]
pub(crate) const fn element_bytes(length: usize) -> usize {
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
pub(crate) fn element_at(packed: &[u8], at: usize) -> Option<Element<'_>> {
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
    }
}
