//! Hash commands.

mod counter;
mod delete;
mod edit;
mod expire;
mod get;
mod list;
mod options;
mod set;

use crate::commands::Command;

/// The command tables of all submodules.
pub(super) const TABLES: &[&[Command]] =
    &[counter::TABLE, delete::TABLE, expire::TABLE, get::TABLE, list::TABLE, options::TABLE, set::TABLE];
