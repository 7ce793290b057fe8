//! What clients may do and hear, where that depends on more than one part of the node.

mod access;
mod blocking;
mod command_names;
mod confirmation;
mod deferred;
mod output_limit;
mod pause;
mod permission;
mod pubsub;
mod stalled;
mod tracking;
mod transactions;

pub use confirmation::Executed;
pub use deferred::DeferredClients;
pub use permission::{Asked, is_guarded};
