//! Access control lists: users, their rules, and the text formats in which rules are given and stored.
//!
//! This module does no I/O and has no access to the clock or to clients. A user's permissions are the union
//! of its *selectors*, each of which has its own commands, key patterns, channel patterns and databases. The
//! rule syntax and the error messages match Valkey's.

mod commands;
mod databases;
mod denial;
mod error;
mod file;
mod log;
mod passed_over;
mod password;
mod pattern;
mod request;
mod rules;
mod selector;
mod user;
mod users;

pub use commands::category_of;
pub use denial::Denial;
pub use error::RuleError;
pub use file::line_of;
pub use log::{AclLog, LogEntry, LogNote};
pub use passed_over::PassedOver;
pub use pattern::Access;
pub use request::Request;
pub use rules::Basis;
pub use selector::Selector;
pub use user::User;
pub use users::{DEFAULT_USER, Users, superuser};
