//! Command lookup that honours renamed commands.

use crate::clients::{Session, SessionFlags};
use crate::command_table::Entry;
use crate::server::Server;

impl Server {
    /// Looks up a command sent by `session`. Primaries and slot imports don't know this node's renames, so
    /// they may use the original names.
    #[inline]
    pub fn lookup_command(&self, session: &Session, name: &[u8]) -> Option<Entry> {
        match &self.renamed {
            None => self.commands.find(name),
            Some(renamed) if session.flags.intersects(SessionFlags::PRIMARY | SessionFlags::SLOT_IMPORT) => {
                renamed.find_original_or_renamed(self.commands, name)
            }
            Some(renamed) => renamed.find(self.commands, name),
        }
    }

    /// Looks up a command read from a file, by its original or new name.
    pub fn lookup_stored_command(&self, name: &[u8]) -> Option<Entry> {
        match &self.renamed {
            None => self.commands.find(name),
            Some(renamed) => renamed.find_original_or_renamed(self.commands, name),
        }
    }
}
