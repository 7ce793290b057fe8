//! The command handlers. Each command has one handler and one row in its file's table. Shared helpers are in
//! this folder; the commands are in subfolders by data type or subsystem.
//!
//! To add a command, write its handler next to related ones and add a row to that file's `TABLE`. List a new
//! file's table in its folder's `TABLES`, and a new folder's tables in [`TABLES`].

pub mod blocking;
pub mod call;
pub mod command;
mod execute;
pub mod once;
pub mod string_value;

mod comparison;
mod control;
mod edit_outcome;
mod expiry;
pub(crate) mod help;
mod multi_pop;
mod nested;
mod options;
mod replicate;
pub(crate) mod sampling;
mod scan_cursor;
mod scan_options;

mod acl;
mod client;
mod cluster;
mod connection;
mod generic;
mod geo;
mod hash;
mod introspect;
mod list;
pub mod memcached;
mod pubsub;
mod replication;
mod scripting;
mod search;
mod sentinel;
mod server;
mod set;
mod sorted_set;
mod stream;
mod string;
mod transaction;

pub use command::{Command, Handler, handler};
pub use execute::{Outcome, execute, execute_with};

use std::sync::OnceLock;

use crate::command_table::{CommandTables, Registry};
use crate::value_types;

/// The command tables of all subfolders.
const TABLES: &[&[&[Command]]] = &[
    #[cfg(test)]
    &[blocking::tests::TABLE],
    &[control::TABLE],
    acl::TABLES,
    client::TABLES,
    cluster::TABLES,
    connection::TABLES,
    generic::TABLES,
    geo::TABLES,
    hash::TABLES,
    introspect::TABLES,
    list::TABLES,
    &[once::TABLE],
    pubsub::TABLES,
    replication::TABLES,
    scripting::TABLES,
    search::TABLES,
    &[sentinel::TABLE],
    server::TABLES,
    set::TABLES,
    sorted_set::TABLES,
    stream::TABLES,
    string::TABLES,
    transaction::TABLES,
];

/// Returns the tables of the folder at `index`. The folders of the extension types follow those of
/// [`TABLES`].
const fn folder_tables(index: usize) -> Option<&'static [&'static [Command]]> {
    match index.checked_sub(TABLES.len()) {
        None => Some(TABLES[index]),
        Some(index) if index < value_types::TABLES.len() => Some(value_types::TABLES[index]),
        Some(_) => None,
    }
}

/// Returns all rows in id order, each container followed by its subcommands.
fn rows() -> impl Iterator<Item = &'static Command> {
    let rows = (0..).map_while(folder_tables).flatten().copied().flatten();
    rows.flat_map(|row| std::iter::once(row).chain(row.subcommands))
}

/// Returns the registry of all commands.
#[inline]
pub fn registry() -> &'static Registry {
    static REGISTRY: OnceLock<Registry> = OnceLock::new();
    REGISTRY.get_or_init(|| Registry::new(rows().map(|row| &row.spec)))
}

/// Returns the metadata of all Redis and memcached commands.
pub fn command_tables() -> CommandTables {
    CommandTables {
        registry: registry(),
        text_verb: |name| memcached::find(name).map(|verb| &verb.spec),
        binary_verb: |operation| memcached::binary::command(operation).map(|command| &command.verb.spec),
    }
}
