//! Finding a command's description by its name or number.

use super::spec::CommandSpec;

/// Longest name of a command; longer words are unknown without a look.
const NAME_BYTES_MAX: usize = 32;
const BUCKETS: usize = 2_048;

/// A command and its number, which statistics are kept under.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub id: usize,
    pub spec: &'static CommandSpec,
}

/// All commands of a server, found by name.
#[derive(Debug)]
pub struct Registry {
    entries: Vec<Entry>,
    /// Open addressing over the top-level commands; a place holds an index into `entries` plus one, or 0.
    buckets: Vec<u16>,
    top_level: Vec<Entry>,
}

impl Registry {
    /// A registry of these commands, each followed by its subcommands.
    pub fn new(commands: impl Iterator<Item = &'static CommandSpec>) -> Self {
        let entries: Vec<Entry> = commands.enumerate().map(|(id, spec)| Entry { id, spec }).collect();
        let mut registry = Self { entries, buckets: vec![0; BUCKETS], top_level: Vec::new() };
        let mut next = 0;
        while let Some(&entry) = registry.entries.get(next) {
            let spec = entry.spec;
            next += 1 + spec.subcommands_count;
            registry.top_level.push(entry);
            let mut bucket = hash(spec.name.as_bytes()) % BUCKETS;
            while registry.buckets[bucket] != 0 {
                bucket = (bucket + 1) % BUCKETS;
            }
            registry.buckets[bucket] = entry.id as u16 + 1;
        }
        registry
    }

    /// A command, its name in upper or lower case.
    #[inline(always)]
    pub fn find(&self, name: &[u8]) -> Option<Entry> {
        if name.len() > NAME_BYTES_MAX {
            return None;
        }
        let mut bucket = hash(name) % BUCKETS;
        loop {
            let entry = match self.buckets[bucket] {
                0 => return None,
                place => self.entries[usize::from(place) - 1],
            };
            if entry.spec.name.as_bytes().eq_ignore_ascii_case(name) {
                return Some(entry);
            }
            bucket = (bucket + 1) % BUCKETS;
        }
    }

    /// A container's subcommand.
    pub fn find_subcommand(&self, container: Entry, name: &[u8]) -> Option<Entry> {
        let mut subcommands = self.subcommands(container).iter().copied();
        subcommands.find(|entry| entry.spec.short_name().as_bytes().eq_ignore_ascii_case(name))
    }

    /// The subcommands of a container; none of other commands.
    pub fn subcommands(&self, container: Entry) -> &[Entry] {
        let first = container.id + 1;
        &self.entries[first..first + container.spec.subcommands_count]
    }

    /// The commands without their subcommands.
    pub fn top_level(&self) -> &[Entry] {
        &self.top_level
    }

    /// All commands in the order of their numbers, subcommands among them.
    pub fn all(&self) -> impl Iterator<Item = &'static CommandSpec> {
        self.entries.iter().map(|entry| entry.spec)
    }
}

/// Length and a few letters distinguish nearly all names; case does not count.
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
