//! Commands that are renamed or disabled by `rename-command`.

use super::{Entry, Registry};

/// The few command names that the configuration overrides.
#[derive(Debug, Default)]
pub struct RenamedCommands {
    /// The command that each overridden name resolves to. `None` hides a built-in name.
    names: Vec<(Vec<u8>, Option<Entry>)>,
}

impl RenamedCommands {
    /// Makes `command` available only as `name`, or disables it if `name` is empty. Returns false if there is
    /// no such command.
    pub fn rename(&mut self, registry: &Registry, command: &[u8], name: &[u8]) -> bool {
        let Some(entry) = registry.find(command) else { return false };
        // The new name may be the hidden original name of another command; that name now resolves to
        // `command`.
        self.names.retain(|(known, found)| found.is_some() || !known.eq_ignore_ascii_case(name));
        if self.find_override(command).is_none() {
            self.names.push((command.to_vec(), None));
        }
        if !name.is_empty() {
            self.names.push((name.to_vec(), Some(entry)));
        }
        true
    }

    /// Resolves a command name sent by a client.
    pub fn find(&self, registry: &Registry, name: &[u8]) -> Option<Entry> {
        self.find_override(name).unwrap_or_else(|| registry.find(name))
    }

    /// Resolves a command name in data written by another server: tries the original names first, then the
    /// new ones.
    pub fn find_original_or_renamed(&self, registry: &Registry, name: &[u8]) -> Option<Entry> {
        registry.find(name).or_else(|| self.find_override(name).flatten())
    }

    fn find_override(&self, name: &[u8]) -> Option<Option<Entry>> {
        self.names.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, entry)| *entry)
    }
}
