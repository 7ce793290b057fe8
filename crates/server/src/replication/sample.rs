//! A sample of a primary's data, which a replica compares with its own data at the same offset.
//!
//! The encoding is `PREFIX`, the comparison's id, and a section for each database that has keys. A section
//! has the database's number, its two key counts, the number of sampled keys, and each key's expiry time,
//! fingerprint, name length and name. Numbers are 64-bit little-endian.

use pycluster_hashing::Rng;
use pycluster_store::keyspace::{EntryRef, Keyspace};

use crate::observe::Fingerprint;

/// Includes the release, so that the encoding and the fingerprints need no compatibility between releases.
const PREFIX: &[u8] = concat!("pycluster-sample ", env!("CARGO_PKG_VERSION"), " ").as_bytes();
/// The limits of a sample, which the databases share equally.
const KEYS_MAX: usize = 1_024;
const COST_BYTES_MAX: usize = 2 << 20;
const NAMES_BYTES_MAX: usize = 128 << 10;
/// The length at which the description of a difference truncates a key.
const SHOWN_KEY_BYTES_MAX: usize = 100;

/// A decoded sample.
pub(crate) struct Sample<'a> {
    pub id: u64,
    databases: Vec<DatabaseSample<'a>>,
}

struct DatabaseSample<'a> {
    db: usize,
    /// The number of keys, and the number of keys with a TTL.
    counts: (u64, u64),
    keys: Vec<SampledKey<'a>>,
}

struct SampledKey<'a> {
    expiry: u64,
    hash: u64,
    name: &'a [u8],
}

impl<'a> Sample<'a> {
    /// Takes a random sample. Expired keys are included, because a replica keeps them until their deletion.
    pub(crate) fn take(id: u64, keyspace: &'a Keyspace, rng: &mut Rng) -> Self {
        let shares = used_databases(keyspace).count();
        let sample_database = |db| {
            let database = keyspace.database(db);
            let (mut keys, mut cost_bytes, mut names_bytes) = (Vec::new(), 0, 0);
            if !database.is_empty() {
                database.sample(rng, KEYS_MAX.div_ceil(shares), false, |entry| {
                    let name = entry.key();
                    if cost_bytes <= COST_BYTES_MAX / shares
                        && names_bytes + name.len() <= NAMES_BYTES_MAX / shares
                    {
                        let fingerprint = Fingerprint::of(entry);
                        cost_bytes += fingerprint.cost_bytes;
                        names_bytes += name.len();
                        keys.push(SampledKey { expiry: expiry_of(entry), hash: fingerprint.hash, name });
                    }
                });
            }
            DatabaseSample { db, counts: database.stored_counts(), keys }
        };
        Self { id, databases: used_databases(keyspace).map(sample_database).collect() }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = [PREFIX, &self.id.to_le_bytes()].concat();
        for DatabaseSample { db, counts, keys } in &self.databases {
            out.extend(
                [*db as u64, counts.0, counts.1, keys.len() as u64].map(u64::to_le_bytes).as_flattened(),
            );
            for key in keys {
                out.extend(
                    [key.expiry, key.hash, key.name.len() as u64].map(u64::to_le_bytes).as_flattened(),
                );
                out.extend(key.name);
            }
        }
        out
    }

    /// Returns `None` unless `bytes` is a sample of this release.
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let rest = &mut bytes.strip_prefix(PREFIX)?;
        let mut sample = Self { id: take_number(rest)?, databases: Vec::new() };
        while !rest.is_empty() {
            let db = take_number(rest)? as usize;
            let counts = (take_number(rest)?, take_number(rest)?);
            let mut keys = Vec::new();
            for _ in 0..take_number(rest)? {
                let (expiry, hash, length) = (take_number(rest)?, take_number(rest)?, take_number(rest)?);
                let name;
                (name, *rest) = rest.split_at_checked(length as usize)?;
                keys.push(SampledKey { expiry, hash, name });
            }
            sample.databases.push(DatabaseSample { db, counts, keys });
        }
        Some(sample)
    }

    /// Describes the first difference of `keyspace`. Stopping there bounds the work by that of the primary.
    pub(crate) fn find_difference(&self, keyspace: &Keyspace) -> Option<String> {
        let extra = used_databases(keyspace)
            .find(|db| self.databases.binary_search_by_key(db, |each| each.db).is_err())
            .map(|db| DatabaseSample { db, counts: (0, 0), keys: Vec::new() });
        self.databases.iter().chain(&extra).find_map(|each| each.find_difference(keyspace))
    }
}

impl DatabaseSample<'_> {
    fn find_difference(&self, keyspace: &Keyspace) -> Option<String> {
        let Self { db, counts: (expected, expected_volatile), .. } = *self;
        if db >= keyspace.database_count() {
            return Some(format!("database {db} was missing"));
        }
        let database = keyspace.database(db);
        let (count, volatile) = database.stored_counts();
        if count != expected {
            return Some(format!("database {db} had a key count of {count} instead of {expected}"));
        }
        if volatile != expected_volatile {
            return Some(format!(
                "database {db} had a TTL on {volatile} of its keys instead of {expected_volatile}"
            ));
        }
        self.keys.iter().find_map(|key| {
            let problem = match database.find(&keyspace.hash_key(key.name)) {
                None => "was missing",
                Some(entry) if expiry_of(entry) != key.expiry => "had another expiry time",
                Some(entry) if Fingerprint::of(entry).hash != key.hash => "had another value",
                Some(_) => return None,
            };
            // In a finding, backticks delimit the commands to run.
            let name = &key.name[..key.name.len().min(SHOWN_KEY_BYTES_MAX)];
            let name = name.escape_ascii().to_string().replace('`', "\\x60");
            Some(format!("key \"{name}\" in database {db} {problem}"))
        })
    }
}

/// Returns the databases that have keys. Hidden keys count, because a primary and its replica hide a
/// migrating slot at different offsets.
fn used_databases(keyspace: &Keyspace) -> impl Iterator<Item = usize> {
    keyspace.database_numbers().filter(|db| keyspace.database(*db).stored_counts().0 > 0)
}

fn expiry_of(entry: EntryRef<'_>) -> u64 {
    entry.expiry_ms().unwrap_or(-1) as u64
}

fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    let (number, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(u64::from_le_bytes(*number))
}
