//! Hash commands.

mod counter;
mod delete;
mod edit;
mod expire;
mod get;
mod hsetex;
mod iterate;
mod set;

use crate::Command;

/// The command tables of all submodules.
pub(crate) const TABLES: &[&[Command]] =
    &[counter::TABLE, delete::TABLE, expire::TABLE, get::TABLE, iterate::TABLE, hsetex::TABLE, set::TABLE];
