//! Looks up command specifications by name or id.

use pycluster_resp::Args;
use pycluster_store::once::TOKEN_ARGS;

use super::spec::CommandSpec;

/// Maximum length of a command name. Longer names are rejected without a lookup.
const NAME_BYTES_MAX: usize = 32;
/// The number of a name's bytes that its fingerprint contains.
const FINGERPRINT_BYTES: usize = 7;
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
    /// The [`fingerprint`] of each entry's name.
    fingerprints: Vec<u64>,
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
        let fingerprints = entries.iter().map(|entry| fingerprint(entry.spec.name.as_bytes())).collect();
        let mut registry =
            Self { entries, fingerprints, buckets: vec![0; BUCKET_COUNT], top_level: Vec::new() };
        let mut next = 0;
        while let Some(&entry) = registry.entries.get(next) {
            let spec = entry.spec;
            next += 1 + spec.subcommands_count;
            registry.top_level.push(entry);
            let mut bucket = first_bucket(registry.fingerprints[entry.id]);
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
        let wanted = fingerprint(name);
        let mut bucket = first_bucket(wanted);
        loop {
            let id = usize::from(self.buckets[bucket]).checked_sub(1)?;
            if self.fingerprints[id] == wanted {
                let entry = self.entries[id];
                if name.len() <= FINGERPRINT_BYTES || entry.spec.name.as_bytes().eq_ignore_ascii_case(name) {
                    return Some(entry);
                }
            }
            bucket = (bucket + 1) % BUCKET_COUNT;
        }
    }

    /// Looks up a subcommand of `container` by name, ignoring case.
    pub fn find_subcommand(&self, container: Entry, name: &[u8]) -> Option<Entry> {
        let mut subcommands = self.subcommands(container).iter().copied();
        subcommands.find(|entry| entry.spec.short_name().as_bytes().eq_ignore_ascii_case(name))
    }

    /// Looks up `name` or `container|name`, ignoring case.
    pub fn find_by_full_name(&self, name: &[u8]) -> Option<Entry> {
        let mut parts = name.split(|byte| *byte == b'|');
        let entry = self.find(parts.next()?)?;
        match (parts.next(), parts.next()) {
            (None, _) => Some(entry),
            (Some(subcommand), None) => self.find_subcommand(entry, subcommand),
            (Some(_), Some(_)) => None,
        }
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

/// Packs the first [`FINGERPRINT_BYTES`] of a name, in lower case, and its length into one word. Names up to
/// that length are equal, ignoring case, exactly if their fingerprints are.
#[inline(always)]
fn fingerprint(name: &[u8]) -> u64 {
    const ONES: u64 = u64::MAX / 255;
    let prefix = &name[..name.len().min(FINGERPRINT_BYTES)];
    let word = match (prefix.first_chunk(), prefix.last_chunk(), prefix) {
        (Some(first), Some(last), _) => {
            u64::from(u32::from_le_bytes(*first))
                | u64::from(u32::from_le_bytes(*last)) << (8 * (prefix.len() - 4))
        }
        (_, _, &[a, b, c]) => u64::from(u32::from_le_bytes([a, b, c, 0])),
        _ => prefix.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)),
    };
    // The sums set the top bit of each byte whose low seven bits are at least `A`, or above `Z`.
    let low_bits = word & (0x7f * ONES);
    let from_a = low_bits + u64::from(0x80 - b'A') * ONES;
    let above_z = low_bits + u64::from(0x7f - b'Z') * ONES;
    let upper_case = from_a & !above_z & !word & (0x80 * ONES);
    word | upper_case >> 2 | (name.len() as u64) << (8 * FINGERPRINT_BYTES)
}

/// Returns the bucket at which the search for a fingerprint starts (Fibonacci hashing).
#[inline(always)]
fn first_bucket(fingerprint: u64) -> usize {
    (fingerprint.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> (u64::BITS - BUCKET_COUNT.ilog2())) as usize
}
