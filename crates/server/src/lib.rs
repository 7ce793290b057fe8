//! The state of a node other than its keys: clients, access control, pub/sub, replication, persistence, slot
//! ownership and statistics. Each module is one component. [`server`] combines them into a [`Server`], and
//! implements the operations that involve several of them.

pub mod access;
pub mod acl;
pub mod changes;
pub mod clients;
pub mod cluster;
pub mod limits;
pub mod observe;
pub mod persistence;
pub mod pubsub;
pub mod replication;
pub mod scripts;
pub mod server;
pub mod tracking;

pub use server::{Core, Identity, Server};
