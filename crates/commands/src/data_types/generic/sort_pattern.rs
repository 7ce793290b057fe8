//! The BY and GET patterns of SORT, which build a key name from an element.

use pycluster_resp::truncate_at_nul;
use pycluster_store::collections::HashView;
use pycluster_store::keyspace::{EntryRef, Keys, Value, ValueType};

use crate::shared::string_value::string_value;

/// A BY or GET pattern, which maps an element to a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pattern<'a> {
    /// `#`: the element itself.
    Element,
    /// A pattern without `*`, which never yields a value.
    NoWildcard,
    /// The string or hash field at the key formed by inserting the element between `prefix` and `suffix`.
    Key { prefix: &'a [u8], suffix: &'a [u8], field: Option<&'a [u8]> },
}

impl<'a> Pattern<'a> {
    /// Parses `prefix*suffix` or `prefix*suffix->field`. As in Redis, `*` and `->` are only recognized before
    /// the first NUL.
    pub(super) fn parse(text: &'a [u8]) -> Self {
        let searchable = truncate_at_nul(text);
        if searchable == b"#" {
            return Self::Element;
        }
        let Some(star) = memchr::memchr(b'*', searchable) else { return Self::NoWildcard };
        let (prefix, rest) = (&text[..star], &text[star + 1..]);
        let arrow = memchr::memmem::find(&searchable[star + 1..], b"->");
        // A trailing `->` is part of the key name.
        match arrow.filter(|arrow| star + 1 + arrow + 2 < searchable.len()) {
            Some(arrow) => Self::Key { prefix, suffix: &rest[..arrow], field: Some(&rest[arrow + 2..]) },
            None => Self::Key { prefix, suffix: rest, field: None },
        }
    }

    /// Returns the key name for `element`.
    pub(crate) fn key_of(self, element: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::Key { prefix, suffix, .. } => Some([prefix, element, suffix].concat()),
            Self::Element | Self::NoWildcard => None,
        }
    }

    /// Looks up the value for `element`; returns `None` for `#`. Counts as a keyspace hit or miss and as an
    /// access.
    pub(super) fn read<'k>(self, keys: &'k mut Keys<'_>, element: &[u8]) -> Option<Value<'k>> {
        let name = self.key_of(element)?;
        let key = keys.hash_key(&name);
        let now_ms = keys.expiry_now_ms();
        self.value_in(keys.read(&key)?, now_ms)
    }

    /// Repeats a successful [`read`](Self::read) without side effects.
    pub(super) fn peek<'k>(self, keys: &'k Keys<'_>, element: &[u8]) -> Option<Value<'k>> {
        let name = self.key_of(element)?;
        let key = keys.hash_key(&name);
        self.value_in(keys.database().find(&key)?, keys.expiry_now_ms())
    }

    fn value_in<'d>(self, entry: EntryRef<'d>, now_ms: i64) -> Option<Value<'d>> {
        match self {
            Self::Key { field: Some(field), .. } if entry.value_type() == ValueType::Hash => {
                let bytes = HashView::new(entry.collection(), now_ms).value(field)?;
                Some(Value::Bytes { bytes, raw: false })
            }
            Self::Key { field: None, .. } => string_value(&entry).ok(),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Pattern;

    #[test]
    fn sort_pattern_is_split_into_prefix_suffix_and_hash_field() {
        let key = |prefix, suffix, field| Pattern::Key { prefix, suffix, field };
        assert_eq!(Pattern::parse(b"#"), Pattern::Element);
        assert_eq!(Pattern::parse(b"nosort"), Pattern::NoWildcard);
        assert_eq!(Pattern::parse(b"nul\0*"), Pattern::NoWildcard);
        assert_eq!(Pattern::parse(b"w_*_*"), key(b"w_", b"_*", None));
        assert_eq!(Pattern::parse(b"h*x->f->g"), key(b"h", b"x", Some(b"f->g")));
        assert_eq!(Pattern::parse(b"a->b*"), key(b"a->b", b"", None));
        assert_eq!(Pattern::parse(b"h*->"), key(b"h", b"->", None));
        assert_eq!(Pattern::parse(b"h*->\0f"), key(b"h", b"->\0f", None));
    }
}
