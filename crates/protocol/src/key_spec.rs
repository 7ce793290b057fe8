//! Key specifications: which arguments of a command are keys, and how the command accesses them.

use bitflags::bitflags;
use pycluster_resp::Args;

use super::keys::InvalidKeysError;

/// A function that returns the argument index and access flags of each key of a command.
pub type KeyFinder = fn(Args<'_>) -> Result<Vec<(usize, KeyFlags)>, InvalidKeysError>;

bitflags! {
    /// How a command accesses a key, named as in the key specifications of COMMAND INFO.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct KeyFlags: u16 {
        const RO = 1 << 0;
        const RW = 1 << 1;
        const OW = 1 << 2;
        const RM = 1 << 3;
        const ACCESS = 1 << 4;
        const UPDATE = 1 << 5;
        const INSERT = 1 << 6;
        const DELETE = 1 << 7;
        const NOT_KEY = 1 << 8;
        const INCOMPLETE = 1 << 9;
        const VARIABLE_FLAGS = 1 << 10;
    }
}

/// Key flag names in the order in which COMMAND INFO lists them.
pub const KEY_FLAG_NAMES: &[(KeyFlags, &str)] = &[
    (KeyFlags::RO, "RO"),
    (KeyFlags::RW, "RW"),
    (KeyFlags::OW, "OW"),
    (KeyFlags::RM, "RM"),
    (KeyFlags::ACCESS, "access"),
    (KeyFlags::UPDATE, "update"),
    (KeyFlags::INSERT, "insert"),
    (KeyFlags::DELETE, "delete"),
    (KeyFlags::NOT_KEY, "not_key"),
    (KeyFlags::INCOMPLETE, "incomplete"),
    (KeyFlags::VARIABLE_FLAGS, "variable_flags"),
];

/// The `begin_search` step of a key specification: locates the argument at which the keys start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BeginSearch {
    /// The keys start at this argument index.
    Index(usize),
    /// The keys start after this keyword. The search begins at the given index, or runs backwards from the
    /// end if the index is negative.
    Keyword(&'static str, i32),
    /// The start cannot be derived from argument positions.
    Unknown,
}

/// The `find_keys` step of a key specification: selects the keys, starting at the [`BeginSearch`] result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FindKeys {
    /// Every `step`th argument up to `last`, which is relative to the start, or to the end if negative. A
    /// `limit` of n > 1 stops after 1/n of the remaining arguments.
    Range { last: i32, step: usize, limit: usize },
    /// The argument at offset `count` holds the number of keys. The first key is at offset `first`, and the
    /// keys are `step` arguments apart.
    Count { count: usize, first: usize, step: usize },
    /// The keys cannot be derived from argument positions.
    Unknown,
}

/// A key specification: the positions of a command's keys and their access flags.
#[derive(Clone, Copy, Debug)]
pub struct KeySpec {
    pub flags: KeyFlags,
    pub begin: BeginSearch,
    pub find: FindKeys,
    pub notes: Option<&'static str>,
}

impl KeySpec {
    /// Specifies a single key at argument `index`.
    pub const fn one(index: usize, flags: KeyFlags) -> Self {
        Self::range(index, 0, 1, flags)
    }

    /// Specifies every `step`th argument from `index` to `last` (counted from the end if negative).
    pub const fn range(index: usize, last: i32, step: usize, flags: KeyFlags) -> Self {
        Self {
            flags,
            begin: BeginSearch::Index(index),
            find: FindKeys::Range { last, step, limit: 0 },
            notes: None,
        }
    }

    /// Specifies a `numkeys` argument at `index`, followed by that many keys, `step` arguments apart.
    pub const fn with_numkeys(index: usize, step: usize, flags: KeyFlags) -> Self {
        let find = FindKeys::Count { count: 0, first: 1, step };
        Self { flags, begin: BeginSearch::Index(index), find, notes: None }
    }

    /// Adds a note for COMMAND INFO.
    pub const fn notes(self, notes: &'static str) -> Self {
        Self { notes: Some(notes), ..self }
    }
}
