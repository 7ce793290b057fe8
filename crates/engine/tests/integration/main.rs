//! The engine's integration tests. They share one binary, because linking the engine takes longer than most
//! of them run. A test that depends on process-wide state has its own binary in the parent directory.

mod acknowledged {
    pub(crate) mod node;
}
/// Input generators and checks, which the targets in `crates/fuzz` also include.
mod fuzz {
    pub(crate) mod commands;
    pub(crate) mod node;
    pub(crate) mod rdb;
    pub(crate) mod rdb_builder;
    pub(crate) mod rdb_compressed;
    pub(crate) mod replies;
    pub(crate) mod stream;
}
mod replication {
    pub(crate) mod dump;
    pub(crate) mod peer;
    pub(crate) mod templates;
}

mod acknowledged_replies;
mod clients;
mod defragment_model;
mod export_model;
mod fuzz_commands;
mod fuzz_heap;
mod fuzz_rdb;
mod fuzz_stream;
mod hash_model;
mod keyspace_model;
mod list_model;
mod plain_port;
mod rdb_read;
mod record_table_model;
mod replication_model;
mod replication_rewrites;
mod set_model;
mod sorted_set_model;
mod stream_model;
