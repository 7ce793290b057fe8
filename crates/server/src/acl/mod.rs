//! Access control lists: users, their rules, and the text formats in which rules are given and stored.
//!
//! This module does no I/O and has no access to the clock or to clients. A user's permissions are the union
//! of its *selectors*, each of which has its own commands, key patterns, channel patterns and databases. The
//! rule syntax and the error messages match Valkey's.

mod commands;
mod databases;
mod denial;
mod error;
pub mod file;
mod ignored_rules;
mod log;
mod password;
mod pattern;
mod request;
mod rules;
mod selector;
mod user;
mod users;

pub use commands::find_category;
pub use denial::Denial;
pub use file::format_user;
pub(crate) use log::{AclLog, DenialRecord};
pub use pattern::Access;
pub use request::Request;
pub use rules::RuleContext;
pub use selector::Selector;
pub use user::User;
pub use users::{Users, superuser};
