//! The specification of a command: name, arity, flags, keys and documentation.

use pycluster_resp::Args;
use pycluster_store::once::TOKEN_ARGS;

use super::flags::{Category, Flags};
use super::key_spec::{BeginSearch, FindKeys, KeyFinder, KeyFlags, KeySpec};

/// A command's group in COMMAND DOCS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Group {
    String,
    Generic,
    Connection,
    Server,
    Cluster,
    Hash,
    List,
    Set,
    SortedSet,
    Stream,
    Bitmap,
    HyperLogLog,
    Geo,
    PubSub,
    Transactions,
    Scripting,
    Sentinel,
    /// The commands of extension types.
    Module,
}

impl Group {
    /// Returns the group's name in COMMAND DOCS.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Generic => "generic",
            Self::Connection => "connection",
            Self::Server => "server",
            Self::Cluster => "cluster",
            Self::Hash => "hash",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "sorted-set",
            Self::Stream => "stream",
            Self::Bitmap => "bitmap",
            Self::HyperLogLog => "hyperloglog",
            Self::Geo => "geo",
            Self::PubSub => "pubsub",
            Self::Transactions => "transactions",
            Self::Scripting => "scripting",
            Self::Sentinel => "sentinel",
            Self::Module => "module",
        }
    }
}

/// The static metadata of a command.
#[derive(Debug)]
pub struct CommandSpec {
    /// The name in lower case; `container|name` for a subcommand.
    pub name: &'static str,
    /// The number of arguments, including the name. A negative value means "at least that many".
    pub arity: i32,
    pub flags: Flags,
    pub group: Group,
    pub since: &'static str,
    pub summary: &'static str,
    /// The syntax of the arguments after the name: a literal `WORD`, an argument `name`, `[optional]`,
    /// `<one | of>`, `[many ...]`. A container's HELP prints it, and COMMAND DOCS parses it.
    pub usage: &'static str,
    pub key_specs: &'static [KeySpec],
    /// Finds the keys in cases that key specifications cannot describe: unknown positions, or flags that
    /// depend on other arguments.
    pub key_finder: Option<KeyFinder>,
    /// The index of the first key, if it is known without parsing the other arguments.
    pub first_key_index: Option<usize>,
    pub tips: &'static [&'static str],
    /// The number of subcommands. [`super::Registry::subcommands`] returns them.
    pub subcommands_count: usize,
    /// ACL categories in addition to those implied by the flags.
    pub extra_categories: Category,
}

impl CommandSpec {
    /// Returns whether a request for this command is an ONCE that wraps another command.
    #[inline]
    pub fn has_token(&self, args: Args<'_>) -> bool {
        self.name == "once" && args.len() > TOKEN_ARGS
    }

    /// Creates a specification without keys, flags or subcommands.
    pub const fn new(name: &'static str, arity: i32, group: Group) -> Self {
        let extra_categories = match group {
            Group::String => Category::STRING,
            Group::Generic => Category::KEYSPACE,
            // Sentinel discovery is in `@connection`, so that a user who may connect may also look up the
            // primary.
            Group::Connection | Group::Sentinel => Category::CONNECTION,
            Group::Server | Group::Cluster | Group::Module => Category::empty(),
            Group::Hash => Category::HASH,
            Group::List => Category::LIST,
            Group::Set => Category::SET,
            Group::SortedSet => Category::SORTEDSET,
            Group::Stream => Category::STREAM,
            Group::Bitmap => Category::BITMAP,
            Group::HyperLogLog => Category::HYPERLOGLOG,
            Group::Geo => Category::GEO,
            Group::PubSub => Category::PUBSUB,
            Group::Transactions => Category::TRANSACTION,
            Group::Scripting => Category::SCRIPTING,
        };
        Self {
            name,
            arity,
            flags: Flags::empty(),
            group,
            since: "1.0.0",
            summary: "",
            usage: "",
            key_specs: &[],
            key_finder: None,
            first_key_index: None,
            tips: &[],
            subcommands_count: 0,
            extra_categories,
        }
    }

    /// Sets the key specifications.
    pub const fn with_keys(self, key_specs: &'static [KeySpec]) -> Self {
        let first_key_index = match key_specs {
            [KeySpec { find: FindKeys::Count { .. }, .. }, ..] => None,
            [KeySpec { begin: BeginSearch::Index(index), .. }, ..] => Some(*index),
            _ => None,
        };
        Self { key_specs, first_key_index, ..self }
    }

    /// Returns the ACL categories, including those implied by the flags.
    pub fn categories(&self) -> Category {
        let mut categories = self.extra_categories;
        let implied = [
            (Flags::WRITE, Category::WRITE),
            (Flags::ADMIN, Category::ADMIN.union(Category::DANGEROUS)),
            (Flags::PUBSUB, Category::PUBSUB),
            (Flags::BLOCKING, Category::BLOCKING),
        ];
        for (flag, category) in implied {
            if self.flags.contains(flag) {
                categories |= category;
            }
        }
        if self.flags.contains(Flags::READONLY) && !categories.contains(Category::SCRIPTING) {
            categories |= Category::READ;
        }
        categories | if self.flags.contains(Flags::FAST) { Category::FAST } else { Category::SLOW }
    }

    /// Returns the name without the `container|` prefix.
    pub fn short_name(&self) -> &'static str {
        self.name.rsplit('|').next().unwrap_or(self.name)
    }

    /// Returns whether `count` arguments satisfy the command's arity.
    #[inline]
    pub fn accepts_arg_count(&self, count: usize) -> bool {
        let count = count as i64;
        let arity = i64::from(self.arity);
        if arity >= 0 { count == arity } else { count >= -arity }
    }

    /// Returns the flags that COMMAND INFO reports. `movablekeys` is derived from the key specifications.
    pub fn reported_flags(&self) -> Flags {
        let movable = self.key_specs.iter().any(|spec| spec.flags.contains(KeyFlags::INCOMPLETE))
            || self.mergeable_ranges().len() < self.key_specs.len();
        if movable { self.flags | Flags::MOVABLEKEYS } else { self.flags }
    }

    /// Returns the legacy (first key, last key, step) triple, which covers only keys at fixed positions. All
    /// three are 0 if there are none.
    pub fn legacy_key_range(&self) -> (i32, i32, i32) {
        match self.mergeable_ranges().as_slice() {
            [] => (0, 0, 0),
            [only] => *only,
            [first, .., last] => (first.0, last.1, 1),
        }
    }

    /// Returns (first key, last key, step) for the key specifications that merge into one range: a single
    /// range with any step, or adjacent ranges without gaps.
    fn mergeable_ranges(&self) -> Vec<(i32, i32, i32)> {
        let is_only_spec = self.key_specs.len() == 1;
        let mut ranges: Vec<(i32, i32, i32)> = Vec::new();
        for spec in self.key_specs {
            let (BeginSearch::Index(index), FindKeys::Range { last, step, .. }) = (spec.begin, spec.find)
            else {
                continue;
            };
            let first = index as i32;
            let is_adjacent = ranges.last().is_none_or(|range| range.1 == first - 1);
            if is_only_spec || (step == 1 && is_adjacent) {
                ranges.push((first, if last >= 0 { first + last } else { last }, step as i32));
            }
        }
        ranges
    }
}
