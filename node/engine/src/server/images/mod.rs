//! Schedules snapshots of the keyspace and sends their output to files and replicas.

mod begin;
mod reload;
mod run;
mod save;
mod sync;
#[cfg(test)]
mod tests;

pub use begin::{begin_file, fields_expire};
pub use reload::{load_now, save_now};
pub use run::cancel;
pub use save::{begin, begin_as};
