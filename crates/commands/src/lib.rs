//! The command handlers, and the dispatcher that takes a request through all checks to its handler. Each command
//! has one handler and one row in its file's table.
//!
//! To add a command, write its handler next to related ones and add a row to that file's `TABLE`. List a new
//! file's table in its folder's `TABLES`, and a new folder's tables in [`TABLES`].

mod admin;
mod algorithms;
mod call;
mod command;
mod data_types;
pub mod dispatch;
mod execute;
pub mod extension_types;
pub mod memcached;
pub mod once;
mod pubsub;
mod scripting;
mod search;
mod shared;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod transaction;

pub use command::Command;
pub(crate) use command::{Handler, handler};
pub(crate) use execute::execute_with;
pub use execute::{Outcome, execute};

use std::sync::OnceLock;

use pycluster_protocol::{CommandTables, Registry};

/// The command tables of all subfolders.
const TABLES: &[&[&[Command]]] = &[
    #[cfg(any(test, feature = "testing"))]
    &[shared::blocking::test_commands::TABLE],
    &[admin::control::TABLE],
    admin::acl::TABLES,
    admin::client::TABLES,
    admin::cluster::TABLES,
    admin::connection::TABLES,
    data_types::generic::TABLES,
    data_types::geo::TABLES,
    data_types::hash::TABLES,
    admin::introspect::TABLES,
    data_types::list::TABLES,
    &[once::TABLE],
    pubsub::TABLES,
    admin::replication::TABLES,
    scripting::TABLES,
    search::TABLES,
    &[admin::sentinel::TABLE],
    admin::server::TABLES,
    data_types::set::TABLES,
    data_types::sorted_set::TABLES,
    data_types::stream::TABLES,
    data_types::string::TABLES,
    transaction::TABLES,
];

/// Returns the tables of the folder at `index`. The folders of the extension types follow those of
/// [`TABLES`].
const fn folder_tables(index: usize) -> Option<&'static [&'static [Command]]> {
    match index.checked_sub(TABLES.len()) {
        None => Some(TABLES[index]),
        Some(index) if index < extension_types::TABLES.len() => Some(extension_types::TABLES[index]),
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
