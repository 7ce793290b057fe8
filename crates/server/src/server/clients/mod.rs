//! Client operations that involve several subsystems: permissions, deferred replies, pub/sub, tracking and
//! limits.

mod access;
mod admission;
mod blocking;
mod command_names;
mod confirmation;
pub mod deferred;
mod disconnects;
mod lease_wait;
mod memory_shortage;
mod message_gaps;
mod output_limit;
mod pause;
mod permission;
mod proxy_links;
mod pubsub;
mod stalled;
mod subscription_moves;
mod tracking;
mod transactions;

pub(crate) use command_names::CommandNames;
pub use confirmation::ExecutedCommand;
pub(crate) use deferred::DeferredClients;
pub use permission::{AclRequest, needs_replication_check};
