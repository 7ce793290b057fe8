//! A row of the command table: a command's specification and its handler.

use pycluster_protocol::{Category, CommandError, CommandSpec, Flags, Group, KeyFinder, KeySpec};

use super::call::{Call, CommandResult};
use super::folder_tables;

/// The function that runs a command.
pub(crate) type Handler = fn(&mut Call<'_>) -> CommandResult;

/// A command table row. Rows are constants, defined in the same file as their handlers.
#[derive(Debug)]
pub struct Command {
    pub spec: CommandSpec,
    handler: Handler,
    pub(super) subcommands: &'static [Command],
}

impl Command {
    /// Creates a row without keys, flags or subcommands.
    pub const fn new(name: &'static str, arity: i32, group: Group, handler: Handler) -> Self {
        Self { spec: CommandSpec::new(name, arity, group), handler, subcommands: &[] }
    }

    /// Creates a container command, which only groups subcommands.
    pub(crate) const fn container(name: &'static str, group: Group, subcommands: &'static [Command]) -> Self {
        let spec = CommandSpec {
            subcommands_count: subcommands.len(),
            extra_categories: Category::empty(),
            ..CommandSpec::new(name, -2, group)
        };
        Self { spec, handler: reject_missing_subcommand, subcommands }
    }

    /// Sets the handler that runs when a container is called without a subcommand.
    pub(crate) const fn default_handler(self, handler: Handler) -> Self {
        Self { spec: CommandSpec { arity: -1, ..self.spec }, handler, ..self }
    }

    pub const fn flags(self, flags: Flags) -> Self {
        Self { spec: CommandSpec { flags, ..self.spec }, ..self }
    }

    /// Sets the key specifications.
    pub const fn keys(self, key_specs: &'static [KeySpec]) -> Self {
        Self { spec: self.spec.with_keys(key_specs), ..self }
    }

    /// Declares that the argument at the first key's index is not always a key.
    pub(crate) const fn first_key_varies(self) -> Self {
        Self { spec: CommandSpec { first_key_index: None, ..self.spec }, ..self }
    }

    /// Sets the function that finds the keys in cases that key specifications cannot describe.
    pub(crate) const fn with_key_finder(self, key_finder: KeyFinder) -> Self {
        Self { spec: CommandSpec { key_finder: Some(key_finder), ..self.spec }, ..self }
    }

    /// Sets the Redis version that introduced the command, and its summary. Summaries are our own text, not
    /// copied from Redis.
    pub(crate) const fn with_docs(self, since: &'static str, summary: &'static str) -> Self {
        Self { spec: CommandSpec { since, summary, ..self.spec }, ..self }
    }

    /// Sets the argument syntax, in the format described at [`CommandSpec::usage`].
    pub const fn usage(self, usage: &'static str) -> Self {
        Self { spec: CommandSpec { usage, ..self.spec }, ..self }
    }

    /// Sets the command tips for clients and proxies.
    pub(crate) const fn tips(self, tips: &'static [&'static str]) -> Self {
        Self { spec: CommandSpec { tips, ..self.spec }, ..self }
    }

    /// Overrides the ACL categories implied by the group.
    pub(crate) const fn with_categories(self, extra_categories: Category) -> Self {
        Self { spec: CommandSpec { extra_categories, ..self.spec }, ..self }
    }
}

fn reject_missing_subcommand(_call: &mut Call<'_>) -> CommandResult {
    // Unreachable in practice: the dispatcher rejects a container without a known subcommand.
    Err(CommandError::SYNTAX)
}

/// Maximum number of rows, including subcommands.
const ROWS_MAX: usize = 1_024;

/// The handlers, indexed by command id. Built at compile time, so a lookup is a single load.
static HANDLERS: [Handler; ROWS_MAX] = {
    let mut handlers: [Handler; ROWS_MAX] = [reject_missing_subcommand; ROWS_MAX];
    let mut rows = 0;
    let mut folder = 0;
    while let Some(tables) = folder_tables(folder) {
        let mut table = 0;
        while table < tables.len() {
            rows = add_handlers(&mut handlers, rows, tables[table]);
            table += 1;
        }
        folder += 1;
    }
    handlers
};

/// Stores the handlers of `table` starting at index `rows`, each followed by its subcommands. Returns the new
/// row count.
const fn add_handlers(handlers: &mut [Handler; ROWS_MAX], mut rows: usize, table: &[Command]) -> usize {
    let mut index = 0;
    while index < table.len() {
        handlers[rows] = table[index].handler;
        rows = add_handlers(handlers, rows + 1, table[index].subcommands);
        index += 1;
    }
    rows
}

/// Returns the handler of the command with this registry id.
#[inline]
pub(crate) fn handler(id: usize) -> Handler {
    HANDLERS[id]
}

#[cfg(test)]
mod tests {
    use super::super::{registry, rows};
    use super::*;

    #[test]
    fn command_names_are_unique_and_looked_up_case_insensitively() {
        let mut names = std::collections::HashSet::new();
        for entry in registry().top_level() {
            assert!(names.insert(entry.spec.name), "{} is registered twice", entry.spec.name);
            let found = registry().find(entry.spec.name.to_ascii_uppercase().as_bytes()).unwrap();
            assert_eq!(found.id, entry.id);
            for subcommand in registry().subcommands(*entry) {
                let name = subcommand.spec.short_name().as_bytes();
                assert_eq!(registry().find_subcommand(*entry, name).unwrap().id, subcommand.id);
            }
        }
        assert!(registry().find(b"nosuchcommand").is_none());
        assert!(registry().find(b"").is_none());
    }

    #[test]
    fn handlers_are_indexed_by_registry_id() {
        assert_eq!(rows().count(), registry().all().count());
        for (id, (row, spec)) in rows().zip(registry().all()).enumerate() {
            assert!(std::ptr::eq(&row.spec, spec), "{}", spec.name);
            assert!(std::ptr::fn_addr_eq(handler(id), row.handler), "{}", spec.name);
        }
    }
}
