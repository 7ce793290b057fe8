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
        match &self.renamed {
            None => self.registry.find(name),
            Some(renamed) => self.find_renamed(renamed, session, name),
        }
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
        match &self.renamed {
            None => self.registry.find(name),
            Some(renamed) => renamed.find_original_or_renamed(self.registry, name),
        }
    }
}
