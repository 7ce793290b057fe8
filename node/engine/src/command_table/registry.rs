//! Looks up command specifications by name or id.

use super::spec::CommandSpec;
use crate::once::TOKEN_ARGS;
use crate::resp::Args;

/// Maximum length of a command name. Longer names are rejected without a lookup.
const NAME_BYTES_MAX: usize = 32;
const BUCKET_COUNT: usize = 2_048;

/// A command and its numeric id, which indexes the per-command statistics.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub id: usize,
    pub spec: &'static CommandSpec,
}

/// All commands of a server, indexed by name.
#[derive(Debug)]
pub struct Registry {
    entries: Vec<Entry>,
    /// Open-addressing hash table of the top-level commands. A bucket holds an index into `entries` plus one,
    /// or 0 if empty.
    buckets: Vec<u16>,
    top_level: Vec<Entry>,
}

impl Registry {
    /// Returns the command that a request wraps in ONCE, or the request itself.
    pub fn without_token<'a>(&self, args: Args<'a>) -> Args<'a> {
        let has_token = self.find(args.get(0)).is_some_and(|entry| entry.spec.has_token(args));
        if has_token { args.skip(TOKEN_ARGS) } else { args }
    }

    /// Builds a registry from `commands`, in which each container must be followed by its subcommands.
    pub fn new(commands: impl Iterator<Item = &'static CommandSpec>) -> Self {
        let entries: Vec<Entry> = commands.enumerate().map(|(id, spec)| Entry { id, spec }).collect();
        let mut registry = Self { entries, buckets: vec![0; BUCKET_COUNT], top_level: Vec::new() };
        let mut next = 0;
        while let Some(&entry) = registry.entries.get(next) {
            let spec = entry.spec;
            next += 1 + spec.subcommands_count;
            registry.top_level.push(entry);
            let mut bucket = hash(spec.name.as_bytes()) % BUCKET_COUNT;
            while registry.buckets[bucket] != 0 {
                bucket = (bucket + 1) % BUCKET_COUNT;
            }
            registry.buckets[bucket] = entry.id as u16 + 1;
        }
        registry
    }

    /// Looks up a top-level command by name, ignoring case.
    #[inline(always)]
    pub fn find(&self, name: &[u8]) -> Option<Entry> {
        if name.len() > NAME_BYTES_MAX {
            return None;
        }
        let mut bucket = hash(name) % BUCKET_COUNT;
        loop {
            let entry = match self.buckets[bucket] {
                0 => return None,
                occupied => self.entries[usize::from(occupied) - 1],
            };
            if entry.spec.name.as_bytes().eq_ignore_ascii_case(name) {
                return Some(entry);
            }
            bucket = (bucket + 1) % BUCKET_COUNT;
        }
    }

    /// Looks up a subcommand of `container` by name, ignoring case.
    pub fn find_subcommand(&self, container: Entry, name: &[u8]) -> Option<Entry> {
        let mut subcommands = self.subcommands(container).iter().copied();
        subcommands.find(|entry| entry.spec.short_name().as_bytes().eq_ignore_ascii_case(name))
    }

    /// Returns the subcommands of a container, or an empty slice for any other command.
    pub fn subcommands(&self, container: Entry) -> &[Entry] {
        let first = container.id + 1;
        &self.entries[first..first + container.spec.subcommands_count]
    }

    /// Returns all commands except subcommands.
    pub fn top_level(&self) -> &[Entry] {
        &self.top_level
    }

    /// Returns all commands, including subcommands, in id order.
    pub fn all(&self) -> impl Iterator<Item = &'static CommandSpec> {
        self.entries.iter().map(|entry| entry.spec)
    }
}

/// Hashes a name case-insensitively. The length and a few letters are enough to distinguish nearly all
/// commands.
#[inline]
fn hash(name: &[u8]) -> usize {
    let letter = |index: usize| name.get(index).map_or(0, |byte| usize::from(byte | 0x20));
    let length = name.len();
    let last = if length > 0 { letter(length - 1) } else { 0 };
    length
        .wrapping_mul(131)
        .wrapping_add(letter(0).wrapping_mul(31))
        .wrapping_add(letter(1).wrapping_mul(977))
        .wrapping_add(letter(2).wrapping_mul(7_919))
        .wrapping_add(letter(length / 2).wrapping_mul(613))
        .wrapping_add(last.wrapping_mul(257))
}
