//! Replication commands: PSYNC, SYNC, REPLCONF, ROLE, WAIT and WAITAOF.

mod psync;
mod replconf;
mod role;
mod wait;

use pycluster_protocol::{Category, Flags, Group};

use crate::Command;

pub(crate) const TABLES: &[&[Command]] = &[TABLE];

const TABLE: &[Command] = &[
    Command::new("psync", -3, Group::Server, psync::psync)
        .flags(Flags::ADMIN.union(Flags::NO_ASYNC_LOADING).union(Flags::NOSCRIPT).union(Flags::NO_MULTI))
        .usage("replicationid offset")
        .with_docs("2.8.0", "Request a partial resync from an offset, or else a full resync."),
    Command::new("sync", 1, Group::Server, psync::sync)
        .flags(Flags::ADMIN.union(Flags::NO_ASYNC_LOADING).union(Flags::NOSCRIPT).union(Flags::NO_MULTI))
        .with_docs("1.0.0", "Request a full resync, followed by the replication stream."),
    Command::new("replconf", -1, Group::Server, replconf::replconf)
        .flags(
            Flags::ADMIN
                .union(Flags::NOSCRIPT)
                .union(Flags::LOADING)
                .union(Flags::STALE)
                .union(Flags::ALLOW_BUSY),
        )
        .with_docs("3.0.0", "Send settings or an offset to the other side of a replication link."),
    Command::new("role", 1, Group::Server, role::role)
        .flags(Flags::NOSCRIPT.union(Flags::LOADING).union(Flags::STALE).union(Flags::FAST))
        .with_categories(Category::ADMIN.union(Category::DANGEROUS))
        .with_docs("2.8.12", "Return this node's replication role and offset."),
    Command::new("wait", 3, Group::Generic, wait::wait)
        .flags(Flags::BLOCKING)
        .with_categories(Category::CONNECTION)
        .usage("numreplicas timeout")
        .tips(&["request_policy:all_shards", "response_policy:agg_min"])
        .with_docs("3.0.0", "Wait until replicas have acknowledged this connection's writes."),
    Command::new("waitaof", 4, Group::Generic, wait::waitaof)
        .flags(Flags::BLOCKING)
        .with_categories(Category::CONNECTION)
        .usage("numlocal numreplicas timeout")
        .tips(&["request_policy:all_shards", "response_policy:agg_min"])
        .with_docs("7.2.0", "Wait until this connection's writes are fsynced locally, on replicas, or both."),
];
