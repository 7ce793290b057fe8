//! The index definitions, synonyms and aliases of a node.
//!
//! The catalog is a last-writer-wins map. Each change gives its names a version above all earlier ones, and a
//! deleted name leaves a tombstone. Shards that [merge](Catalog::merge) each other's catalogs therefore
//! converge. Changes use no clock, so a replica that replays them ends up with the same catalog.

mod encoding;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::excerpt;
use crate::{Arguments, Definition, Error, Result, Synonyms};

/// The maximum number of indexes and aliases. Every change computes the digest of all of them.
const NAMES_MAX: usize = 1_024;
/// The number of tombstones that are retained.
const TOMBSTONES_MAX: usize = 1_024;
/// The maximum length of the name of an index, an alias or a synonym group.
const NAME_BYTES_MAX: usize = 1_024;
/// The maximum size of the encoded catalog, which is in the header of every snapshot.
const ENCODED_BYTES_MAX: usize = 8 << 20;

#[derive(Clone, Debug, Default)]
pub struct Catalog {
    entries: BTreeMap<Vec<u8>, Entry>,
    digest: u64,
}

#[derive(Clone, Debug)]
struct Entry {
    version: u64,
    item: Item,
    /// The encoded `item`. It also decides between concurrent changes with the same version.
    encoded: Arc<[u8]>,
}

#[derive(Clone, Debug)]
enum Item {
    Tombstone,
    Index(Arc<Definition>, Arc<Synonyms>),
    /// The name of the index that an alias refers to.
    Alias(Vec<u8>),
}

/// The effects of [`Catalog::apply`].
#[derive(Clone, Debug, Default)]
pub struct Change {
    /// The definitions that the command concerns. The user needs access to their keys.
    pub definitions: Vec<Arc<Definition>>,
    /// The dropped index whose documents must be deleted too.
    pub documents_of: Option<Vec<u8>>,
}

impl Catalog {
    /// Returns true if there never was an index.
    pub fn is_unused(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns a hash that is equal for equal catalogs, in any process.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns the name and the definition of each index, sorted by name.
    pub fn indexes(&self) -> impl Iterator<Item = (&[u8], &Arc<Definition>)> {
        self.entries.keys().filter_map(|name| self.index(name))
    }

    /// Returns the names of the indexes, sorted.
    pub fn names(&self) -> impl Iterator<Item = &[u8]> {
        self.indexes().map(|(name, _)| name)
    }

    /// Returns the name and the definition of the index that has this name or alias.
    ///
    /// # Errors
    /// [`Error::NoSuchIndex`].
    pub fn resolve(&self, name: &[u8]) -> Result<(&[u8], &Arc<Definition>)> {
        self.index(self.alias_target(name).unwrap_or(name)).ok_or_else(|| Error::no_such_index(name))
    }

    /// Returns the synonyms of the index that has this name or alias. An unknown index has none.
    pub fn synonyms(&self, name: &[u8]) -> Arc<Synonyms> {
        match self.entries.get(self.alias_target(name).unwrap_or(name)) {
            Some(Entry { item: Item::Index(_, synonyms), .. }) => Arc::clone(synonyms),
            _ => Arc::default(),
        }
    }

    /// Returns the commands that create the indexes, synonyms and aliases on another server.
    pub fn to_commands(&self) -> Vec<Vec<Vec<u8>>> {
        let indexes = self.indexes().map(|(name, definition)| {
            [b"FT.CREATE".to_vec(), name.to_vec()].into_iter().chain(definition.to_args()).collect()
        });
        let aliases = self.entries.keys().filter_map(|alias| {
            let (target, _) = self.index(self.alias_target(alias)?)?;
            Some(vec![b"FT.ALIASUPDATE".to_vec(), alias.clone(), target.to_vec()])
        });
        let mut commands: Vec<Vec<Vec<u8>>> = indexes.chain(aliases).collect();
        for name in self.names() {
            let command = |group| [vec![b"FT.SYNUPDATE".to_vec(), name.to_vec()], group].concat();
            commands.extend(self.synonyms(name).groups().map(command));
        }
        commands
    }

    /// Runs `FT.CREATE`, `FT.ALTER`, `FT.SYNUPDATE`, `FT.DROPINDEX` or an alias command. `args` starts with
    /// the command's name.
    ///
    /// # Errors
    /// Fails if the command is invalid or exceeds a limit. The catalog is then unchanged.
    pub fn apply(&mut self, args: &[&[u8]]) -> Result<Change> {
        let mut args = Arguments::new(args);
        let command = args.bytes("the command")?.to_ascii_lowercase();
        let name = args.bytes("the name")?;
        let mut change = Change::default();
        let items = match command.as_slice() {
            b"ft.create" => self.create(name, args, &mut change)?,
            b"ft.alter" => self.alter(name, args, &mut change)?,
            b"ft.synupdate" => self.add_synonyms(name, args, &mut change)?,
            b"ft.dropindex" => self.drop_index(name, args, &mut change)?,
            b"ft.aliasadd" if self.alias_target(name).is_some() => {
                return Err(Error::invalid("Alias already exists"));
            }
            b"ft.aliasadd" | b"ft.aliasupdate" => self.set_alias(name, args, &mut change)?,
            b"ft.aliasdel" => self.delete_alias(name, &mut change)?,
            _ => return Err(Error::invalid(format!("`{}` does not change indexes", excerpt(&command)))),
        };
        let adds_data = items.iter().any(|(_, item)| !matches!(item, Item::Tombstone));
        let mut changed = self.clone();
        changed.store(items);
        if adds_data {
            changed.check_limits(name)?;
        }
        *self = changed;
        Ok(change)
    }

    /// Drops all indexes and aliases.
    pub fn drop_all(&mut self) {
        let items: Vec<_> = self.live_names().map(|name| (name.to_vec(), Item::Tombstone)).collect();
        if !items.is_empty() {
            self.store(items);
        }
    }

    /// Adopts the entries of `other` that are newer. Returns whether this catalog has changed.
    pub fn merge(&mut self, other: &Self) -> bool {
        let before = self.digest;
        for (name, theirs) in &other.entries {
            if self.is_superseded(name, theirs.version, &theirs.encoded) {
                self.entries.insert(name.clone(), theirs.clone());
            }
        }
        self.finish_change();
        self.digest != before
    }

    /// Returns whether another catalog's entry for `name` is newer than this catalog's.
    fn is_superseded(&self, name: &[u8], version: u64, encoded: &[u8]) -> bool {
        self.entries.get(name).is_none_or(|ours| (ours.version, &*ours.encoded) < (version, encoded))
    }

    fn create(&self, name: &[u8], args: Arguments<'_>, change: &mut Change) -> Result<Items> {
        if self.index(name).is_some() {
            return Err(Error::invalid("Index already exists"));
        }
        if self.alias_target(name).is_some() {
            return Err(Error::invalid("An alias with this name already exists"));
        }
        let definition = Arc::new(Definition::parse(args.rest())?);
        change.definitions.push(Arc::clone(&definition));
        Ok(vec![(name.to_vec(), Item::Index(definition, Arc::default()))])
    }

    fn alter(&self, name: &[u8], args: Arguments<'_>, change: &mut Change) -> Result<Items> {
        let (name, definition) = self.resolve(name)?;
        let definition = Arc::new(definition.altered(args.rest())?);
        change.definitions.push(Arc::clone(&definition));
        Ok(vec![(name.to_vec(), Item::Index(definition, self.synonyms(name)))])
    }

    fn add_synonyms(&self, name: &[u8], mut args: Arguments<'_>, change: &mut Change) -> Result<Items> {
        let (name, definition) = self.resolve(name)?;
        change.definitions.push(Arc::clone(definition));
        let group = args.bytes("the synonym group")?;
        if group.len() > NAME_BYTES_MAX {
            return Err(Error::invalid(format!(
                "The ID of a synonym group can have at most {NAME_BYTES_MAX} bytes"
            )));
        }
        // There is no scan to skip: synonyms apply to all documents at once.
        args.eat("SKIPINITIALSCAN");
        let mut synonyms = Arc::unwrap_or_clone(self.synonyms(name));
        synonyms.add(group, args.rest())?;
        Ok(vec![(name.to_vec(), Item::Index(Arc::clone(definition), Arc::new(synonyms)))])
    }

    fn drop_index(&self, name: &[u8], mut args: Arguments<'_>, change: &mut Change) -> Result<Items> {
        let (name, definition) = self.resolve(name)?;
        change.definitions.push(Arc::clone(definition));
        change.documents_of = args.eat("DD").then(|| name.to_vec());
        // redis-py sends an empty argument in place of DD.
        if !args.rest().iter().all(|arg| arg.is_empty()) {
            return Err(args.unknown());
        }
        let dropped =
            self.live_names().filter(|other| *other == name || self.alias_target(other) == Some(name));
        Ok(dropped.map(|name| (name.to_vec(), Item::Tombstone)).collect())
    }

    fn set_alias(&self, alias: &[u8], mut args: Arguments<'_>, change: &mut Change) -> Result<Items> {
        let target = args.bytes("the index")?;
        let (target, definition) = self.index(target).ok_or_else(|| Error::no_such_index(target))?;
        if self.index(alias).is_some() {
            return Err(Error::invalid("Alias conflicts with an existing index name"));
        }
        change.definitions.push(Arc::clone(definition));
        change.definitions.extend(self.resolve(alias).ok().map(|(_, previous)| Arc::clone(previous)));
        Ok(vec![(alias.to_vec(), Item::Alias(target.to_vec()))])
    }

    fn delete_alias(&self, alias: &[u8], change: &mut Change) -> Result<Items> {
        let target = self.alias_target(alias).ok_or(Error::invalid("Alias does not exist"))?;
        change.definitions.extend(self.index(target).map(|(_, definition)| Arc::clone(definition)));
        Ok(vec![(alias.to_vec(), Item::Tombstone)])
    }

    fn index(&self, name: &[u8]) -> Option<(&[u8], &Arc<Definition>)> {
        match self.entries.get_key_value(name)? {
            (name, Entry { item: Item::Index(definition, _), .. }) => Some((name, definition)),
            _ => None,
        }
    }

    fn alias_target(&self, name: &[u8]) -> Option<&[u8]> {
        match &self.entries.get(name)?.item {
            Item::Alias(target) => Some(target),
            _ => None,
        }
    }

    fn live_names(&self) -> impl Iterator<Item = &[u8]> {
        let live = self.entries.iter().filter(|(_, entry)| !matches!(entry.item, Item::Tombstone));
        live.map(|(name, _)| name.as_slice())
    }

    fn check_limits(&self, name: &[u8]) -> Result<()> {
        let exceeded = if name.len() > NAME_BYTES_MAX {
            format!("The name of an index or alias can have at most {NAME_BYTES_MAX} bytes")
        } else if self.live_names().count() > NAMES_MAX {
            format!("There can be at most {NAMES_MAX} indexes and aliases")
        } else if self.entries.values().map(|entry| entry.encoded.len()).sum::<usize>() > ENCODED_BYTES_MAX {
            format!("All index definitions together can have at most {ENCODED_BYTES_MAX} bytes")
        } else {
            return Ok(());
        };
        Err(Error::invalid(exceeded))
    }

    fn store(&mut self, items: Items) {
        let version = self.entries.values().map(|entry| entry.version).max().unwrap_or(0).saturating_add(1);
        for (name, item) in items {
            self.entries.insert(name, Entry { version, encoded: item.encode().into(), item });
        }
        self.finish_change();
    }

    /// Removes the oldest tombstones beyond the limit, and updates the digest.
    fn finish_change(&mut self) {
        let tombstones = self.entries.iter().filter(|(_, entry)| matches!(entry.item, Item::Tombstone));
        let mut tombstones: Vec<_> = tombstones.map(|(name, entry)| (entry.version, name.clone())).collect();
        tombstones.sort_unstable();
        for (_, name) in tombstones.iter().rev().skip(TOMBSTONES_MAX) {
            self.entries.remove(name);
        }
        self.digest = if self.is_unused() { 0 } else { encoding::fnv1a(&self.encode()) };
    }
}

/// The names that a command changes, with their new items.
type Items = Vec<(Vec<u8>, Item)>;
