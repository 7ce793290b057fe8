//! Command lookup that honours renamed commands.

use pycluster_protocol::{Entry, Registry, RenamedCommands};

use crate::clients::{Session, SessionFlags};

/// The command table, with this node's renames.
#[derive(Debug)]
pub struct CommandNames {
    pub registry: &'static Registry,
    /// Renamed commands, or `None` if there are none.
    pub renamed: Option<Box<RenamedCommands>>,
}

impl CommandNames {
    /// Looks up a command sent by `session`. Primaries and slot imports don't know this node's renames, so
    /// they may use the original names.
    #[inline(always)]
    pub fn find(&self, session: &Session, name: &[u8]) -> Option<Entry> {
        let found = match &self.renamed {
            None => self.registry.find(name),
            Some(renamed) => self.find_renamed(renamed, session, name),
        };
        if found.is_none() && session.flags.contains(SessionFlags::PRIMARY) {
            return self.find_redisearch_internal(name);
        }
        found
    }

    #[inline(never)]
    fn find_renamed(&self, renamed: &RenamedCommands, session: &Session, name: &[u8]) -> Option<Entry> {
        if session.flags.intersects(SessionFlags::PRIMARY | SessionFlags::SLOT_IMPORT) {
            renamed.find_original_or_renamed(self.registry, name)
        } else {
            renamed.find(self.registry, name)
        }
    }

    /// Looks up a command read from a file, by its original or new name.
    pub fn find_stored(&self, name: &[u8]) -> Option<Entry> {
        let found = match &self.renamed {
            None => self.registry.find(name),
            Some(renamed) => renamed.find_original_or_renamed(self.registry, name),
        };
        found.or_else(|| self.find_redisearch_internal(name))
    }

    /// Resolves the names that only RediSearch replicates to their common handler.
    #[cold]
    fn find_redisearch_internal(&self, name: &[u8]) -> Option<Entry> {
        let has_prefix = |prefix: &&str| {
            name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
        };
        let is_internal = ["_ft.", "ft._", "ft.dict", "ft.drop"].iter().any(has_prefix);
        self.registry.find(b"ft._replay").filter(|_| is_internal)
    }
}
