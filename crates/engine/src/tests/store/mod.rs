//! The tests of `pycluster_store` that need a running node.

mod evict_admission_queue;
mod evict_mixed_size;
mod evict_s3fifo_evictor;
mod evict_tinylfu_evictor;
mod evict_unevictable;
mod keyspace_expire_fields;
mod keyspace_expire_local;
mod keyspace_snapshot;
mod rdb_write;
mod rdb_write_round_trip;
