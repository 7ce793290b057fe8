//! The commands that manage connections, users, replication, the cluster and the server.

pub(crate) mod acl;
pub(crate) mod client;
pub(crate) mod cluster;
pub(crate) mod connection;
pub(crate) mod control;
pub(crate) mod introspect;
pub(crate) mod replication;
pub(crate) mod sentinel;
pub(crate) mod server;
