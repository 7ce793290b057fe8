//! A node's part in a cluster: slot ownership, the export of slots and keys, and its links to other nodes.

pub mod export;
pub mod links;
pub mod migration;
pub mod ownership;
pub mod search_coordinator;
