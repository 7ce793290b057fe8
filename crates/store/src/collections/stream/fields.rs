//! Iteration over the fields of a stream entry.

use crate::collections::listpack::{self, Element};

/// Iterator over a fixed number of consecutive listpack elements.
#[derive(Clone, Debug)]
pub(super) struct Elements<'a> {
    pub pack: &'a [u8],
    pub at: usize,
    pub remaining: usize,
}

impl<'a> Iterator for Elements<'a> {
    type Item = Element<'a>;

    #[inline]
    fn next(&mut self) -> Option<Element<'a>> {
        self.remaining = self.remaining.checked_sub(1)?;
        let (element, next) = listpack::read(self.pack, self.at);
        self.at = next;
        Some(element)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining, Some(self.remaining))
    }
}

impl ExactSizeIterator for Elements<'_> {}

/// Iterator over an entry's field names and values, in insertion order.
#[derive(Clone, Debug)]
pub struct Fields<'a> {
    /// The names in the block header, if the entry shares them. Otherwise `values` alternates names and
    /// values.
    pub(super) names: Option<Elements<'a>>,
    pub(super) values: Elements<'a>,
}

impl<'a> Iterator for Fields<'a> {
    type Item = (Element<'a>, Element<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let name = match &mut self.names {
            Some(names) => names.next()?,
            None => self.values.next()?,
        };
        Some((name, self.values.next()?))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let pairs = if self.names.is_some() { self.values.remaining } else { self.values.remaining / 2 };
        (pairs, Some(pairs))
    }
}

impl ExactSizeIterator for Fields<'_> {}
