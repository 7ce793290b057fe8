//! The stored form of a catalog, for snapshots and for other shards.
//!
//! A format byte is followed by the entries. An entry is a name, a 64-bit version and an item. An item is a
//! kind byte followed by strings: none for a tombstone, the target of an alias, or the `FT.CREATE` arguments of
//! an index. Names, items and strings have a 32-bit length prefix, and all integers are little-endian.
//!
//! An index with synonyms has its own kind, and one more string before its arguments. That string is a list of
//! groups, and each group is a list of its ID and its words.

use std::sync::Arc;

use super::{Catalog, Entry, Item};
use crate::{Definition, Error, Result, Synonyms};

const FORMAT: u8 = 1;
const INDEX: u8 = 0;
const ALIAS: u8 = 1;
const TOMBSTONE: u8 = 2;
const INDEX_WITH_SYNONYMS: u8 = 3;

const MALFORMED: Error = Error::Invalid(std::borrow::Cow::Borrowed("The search catalog is malformed"));

impl Catalog {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![FORMAT];
        for (name, entry) in &self.entries {
            write_string(name, &mut out);
            out.extend(entry.version.to_le_bytes());
            write_string(&entry.encoded, &mut out);
        }
        out
    }

    /// Parses the output of [`Self::encode`], which is untrusted.
    ///
    /// # Errors
    /// Fails if the catalog or one of its definitions is invalid.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        Self::default().decode_newer(bytes)
    }

    /// Parses only those entries of an encoded catalog that [`Self::merge`] would adopt.
    ///
    /// # Errors
    /// Fails if the catalog or one of those definitions is invalid.
    pub fn decode_newer(&self, bytes: &[u8]) -> Result<Self> {
        let Some((&FORMAT, mut rest)) = bytes.split_first() else {
            return Err(Error::invalid("The search catalog has an unknown format"));
        };
        let mut catalog = Self::default();
        while !rest.is_empty() {
            let name = read_string(&mut rest)?;
            let version = u64::from_le_bytes(read_array(&mut rest)?);
            let encoded = read_string(&mut rest)?;
            if self.is_superseded(name, version, encoded) {
                let entry = Entry { version, item: Item::decode(encoded)?, encoded: encoded.into() };
                catalog.entries.insert(name.to_vec(), entry);
            }
        }
        catalog.finish_change();
        Ok(catalog)
    }
}

impl Item {
    pub(super) fn encode(&self) -> Vec<u8> {
        let (kind, strings) = match self {
            Self::Index(definition, synonyms) if synonyms.is_empty() => (INDEX, definition.to_args()),
            Self::Index(definition, synonyms) => {
                let groups: Vec<_> = synonyms.groups().map(|group| join_strings(&group)).collect();
                (INDEX_WITH_SYNONYMS, [vec![join_strings(&groups)], definition.to_args()].concat())
            }
            Self::Alias(target) => (ALIAS, vec![target.clone()]),
            Self::Tombstone => (TOMBSTONE, Vec::new()),
        };
        [vec![kind], join_strings(&strings)].concat()
    }

    fn decode(mut bytes: &[u8]) -> Result<Self> {
        let [kind] = read_array(&mut bytes)?;
        match (kind, split_strings(bytes)?.as_slice()) {
            (INDEX, args) => Ok(Self::Index(Arc::new(Definition::parse(args)?), Arc::default())),
            (INDEX_WITH_SYNONYMS, [groups, args @ ..]) => {
                let mut synonyms = Synonyms::default();
                for group in split_strings(groups)? {
                    let group = split_strings(group)?;
                    let (id, words) = group.split_first().ok_or(MALFORMED)?;
                    synonyms.add(id, words)?;
                }
                Ok(Self::Index(Arc::new(Definition::parse(args)?), Arc::new(synonyms)))
            }
            (ALIAS, [target]) => Ok(Self::Alias(target.to_vec())),
            (TOMBSTONE, []) => Ok(Self::Tombstone),
            _ => Err(MALFORMED),
        }
    }
}

/// Returns the 64-bit FNV-1a hash. Unlike the standard library's hasher, it is the same in every build.
pub(super) fn fnv1a(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
}

fn join_strings(strings: &[Vec<u8>]) -> Vec<u8> {
    let mut out = Vec::new();
    strings.iter().for_each(|string| write_string(string, &mut out));
    out
}

fn split_strings(mut bytes: &[u8]) -> Result<Vec<&[u8]>> {
    let mut strings = Vec::new();
    while !bytes.is_empty() {
        strings.push(read_string(&mut bytes)?);
    }
    Ok(strings)
}

fn write_string(string: &[u8], out: &mut Vec<u8>) {
    out.extend((string.len() as u32).to_le_bytes());
    out.extend_from_slice(string);
}

fn read_array<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N]> {
    let (array, rest) = bytes.split_first_chunk().ok_or(MALFORMED)?;
    *bytes = rest;
    Ok(*array)
}

fn read_string<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8]> {
    let length = u32::from_le_bytes(read_array(bytes)?) as usize;
    bytes.split_off(..length).ok_or(MALFORMED)
}
