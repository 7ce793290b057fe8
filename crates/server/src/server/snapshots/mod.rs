//! Schedules snapshots of the keyspace and sends their output to files and replicas.

mod driver;
mod full_sync;
mod reload;
mod save;
mod start;

pub use driver::cancel_snapshot;
pub use reload::{load_now, save_now};
pub use save::{begin_bgsave, begin_bgsave_as};
pub(crate) use start::begin_file_snapshot;
pub use start::has_field_expiries;
