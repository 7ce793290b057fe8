//! Slot ownership: which slots this node serves, and MOVED and ASK redirects for the others.

mod imports;
pub mod lease;
mod open_slots;
mod redirection;
mod topology;

pub(crate) use imports::Imports;
pub use lease::Lease;
pub use redirection::{check_transaction_slot, cluster_slot};
pub use topology::Topology;
