//! The engine's integration tests. They share one binary, because linking the engine takes longer than most
//! of them run. A test that depends on process-wide state has its own binary in the parent directory.

mod acknowledged {
    pub mod node;
}
/// Input generators and checks, which the targets in `crates/fuzz` also include.
mod fuzz {
    pub mod commands;
    pub mod node;
    pub mod rdb;
    pub mod rdb_builder;
    pub mod rdb_compressed;
    pub mod replies;
    pub mod stream;
}
mod replication {
    pub mod dump;
    pub mod peer;
    pub mod templates;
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
