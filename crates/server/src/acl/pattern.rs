//! Key and channel patterns.

use bitflags::bitflags;
use pycluster_protocol::KeyFlags;
use pycluster_resp::glob::Pattern;

bitflags! {
    /// The kinds of key access that a pattern grants or a command requires.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Access: u8 {
        const READ = 1 << 0;
        const WRITE = 1 << 1;
    }
}

impl Access {
    /// Returns the access required for a key with these flags. It is empty if the command only learns whether
    /// the key exists.
    #[inline]
    pub(crate) fn required_by(flags: KeyFlags) -> Self {
        let mut access = Self::empty();
        access.set(Self::READ, flags.contains(KeyFlags::ACCESS));
        access.set(
            Self::WRITE,
            flags.intersects(KeyFlags::INSERT.union(KeyFlags::UPDATE).union(KeyFlags::DELETE)),
        );
        access
    }
}

/// A key pattern and the access that it grants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyPattern {
    pub(super) access: Access,
    pub(super) pattern: Pattern,
}

impl KeyPattern {
    /// Appends the pattern to `text` as an ACL rule.
    pub(super) fn write(&self, text: &mut Vec<u8>) {
        let kind: &[u8] = match (self.access.contains(Access::READ), self.access.contains(Access::WRITE)) {
            (true, false) => b"%R~",
            (false, true) => b"%W~",
            _ => b"~",
        };
        text.extend_from_slice(kind);
        text.extend_from_slice(self.pattern.text());
    }
}

/// The allowed keys or channels: all of them, or those that match one of the patterns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AllowedNames<P> {
    All,
    Only(Vec<P>),
}

impl<P> AllowedNames<P> {
    pub(super) const NONE: Self = Self::Only(Vec::new());

    #[inline]
    pub(super) fn allows_all(&self) -> bool {
        matches!(self, Self::All)
    }

    /// Returns the patterns, or an empty slice if all names are allowed.
    pub(super) fn patterns(&self) -> &[P] {
        match self {
            Self::All => &[],
            Self::Only(patterns) => patterns,
        }
    }
}
