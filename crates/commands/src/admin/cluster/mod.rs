//! Cluster commands. The engine handles the commands about slots and keys, and forwards the rest to Python,
//! which tracks membership.

mod flush_slot;
mod import;
mod readonly;
mod scan;
mod slot_stats;
mod slot_tag;
mod slots;

use pycluster_protocol::{CommandError, Flags, Group};

use self::slots::{countkeysinslot, getkeysinslot, keyslot};
use crate::admin::control::forward_to_python;
use crate::call::{Call, CommandResult};
use crate::shared::help;
use crate::{Command, Handler};

/// Returns an error unless cluster mode is enabled.
fn require_cluster_mode(call: &Call<'_>) -> CommandResult {
    if call.server.identity.cluster {
        return Ok(());
    }
    Err(CommandError::from_static("ERR This instance has cluster support disabled"))
}

/// Forwards a subcommand to Python.
fn forward_cluster_command(call: &mut Call<'_>) -> CommandResult {
    require_cluster_mode(call)?;
    forward_to_python(call)
}

/// Forwards CLUSTER FAILOVER. A port's own shard has no slots, but fails over like any other shard.
fn failover(call: &mut Call<'_>) -> CommandResult {
    if !call.server.ownership.is_member {
        require_cluster_mode(call)?;
    }
    forward_to_python(call)
}

const ADMIN_FLAGS: Flags = Flags::ADMIN.union(Flags::STALE);
const MODIFIES_CLUSTER_FLAGS: Flags = ADMIN_FLAGS.union(Flags::NO_ASYNC_LOADING);
const RESET_FLAGS: Flags = ADMIN_FLAGS.union(Flags::NOSCRIPT);
const LOADING_STALE_FLAGS: Flags = Flags::LOADING.union(Flags::STALE);
const NONDETERMINISTIC_TIPS: &[&str] = &["nondeterministic_output"];

const fn row(name: &'static str, arity: i32, handler: Handler, flags: Flags) -> Command {
    Command::new(name, arity, Group::Cluster, handler).flags(flags)
}

pub(crate) const TABLES: &[&[Command]] = &[TABLE, readonly::TABLE, scan::TABLE];

const TABLE: &[Command] = &[Command::container(
    "cluster",
    Group::Cluster,
    &[
        row("cluster|addslots", -3, forward_cluster_command, MODIFIES_CLUSTER_FLAGS)
            .usage("slot [slot ...]")
            .with_docs("3.0.0", "Assign slots to this node."),
        row("cluster|addslotsrange", -4, forward_cluster_command, MODIFIES_CLUSTER_FLAGS)
            .usage("start-slot end-slot [start-slot end-slot ...]")
            .with_docs("7.0.0", "Assign slot ranges to this node."),
        row("cluster|bumpepoch", 2, forward_cluster_command, MODIFIES_CLUSTER_FLAGS)
            .tips(NONDETERMINISTIC_TIPS)
            .with_docs("3.0.0", "Give this node a new config epoch."),
        row("cluster|cancelslotmigrations", 2, forward_cluster_command, MODIFIES_CLUSTER_FLAGS)
            .with_docs("9.0.0", "Cancel this node's outgoing slot migrations."),
        row("cluster|count-failure-reports", 3, forward_cluster_command, ADMIN_FLAGS)
            .tips(NONDETERMINISTIC_TIPS)
            .usage("node-id")
            .with_docs("3.0.0", "Return how many nodes report a node as failing."),
        row("cluster|countkeysinslot", 3, countkeysinslot, Flags::STALE.union(Flags::READS_DATA))
            .usage("slot")
            .with_docs("3.0.0", "Return the number of keys that this node holds in a slot."),
        row("cluster|delslots", -3, forward_cluster_command, MODIFIES_CLUSTER_FLAGS)
            .usage("slot [slot ...]")
            .with_docs("3.0.0", "Unassign slots from this node."),
        row("cluster|delslotsrange", -4, forward_cluster_command, MODIFIES_CLUSTER_FLAGS)
            .usage("start-slot end-slot [start-slot end-slot ...]")
            .with_docs("7.0.0", "Unassign slot ranges from this node."),
        row("cluster|failover", -2, failover, MODIFIES_CLUSTER_FLAGS)
            .usage("[FORCE | TAKEOVER]")
            .with_docs("3.0.0", "Promote this replica to replace its primary."),
        flush_slot::ROW,
        row("cluster|flushslots", 2, forward_cluster_command, MODIFIES_CLUSTER_FLAGS)
            .with_docs("3.0.0", "Unassign all slots from this node."),
        row("cluster|forget", 3, forward_cluster_command, MODIFIES_CLUSTER_FLAGS)
            .usage("node-id")
            .with_docs("3.0.0", "Remove a node from the cluster."),
        row("cluster|getkeysinslot", 4, getkeysinslot, Flags::STALE.union(Flags::READS_DATA))
            .tips(NONDETERMINISTIC_TIPS)
            .usage("slot count")
            .with_docs("3.0.0", "List up to count keys in a slot."),
        row("cluster|getslotmigrations", 2, forward_cluster_command, MODIFIES_CLUSTER_FLAGS)
            .with_docs("9.0.0", "List this node's current and recent slot migrations."),
        help::row("cluster|help", Group::Cluster, "5.0.0"),
        row("cluster|importlink", -3, import::importlink, MODIFIES_CLUSTER_FLAGS.union(Flags::NOSCRIPT))
            .usage("<number | SLOTS bitmap | USED IDLE|FREQ value key [value key ...] | MARK number>")
            .with_docs("9.0.0", "Internal: transfer slots to the node that is importing them."),
        row("cluster|info", 2, forward_cluster_command, LOADING_STALE_FLAGS)
            .tips(NONDETERMINISTIC_TIPS)
            .with_docs("3.0.0", "Return the state of the cluster."),
        row("cluster|keyslot", 3, keyslot, Flags::STALE)
            .usage("key")
            .with_docs("3.0.0", "Return the hash slot of a key."),
        row("cluster|links", 2, forward_cluster_command, Flags::STALE)
            .tips(NONDETERMINISTIC_TIPS)
            .with_docs("7.0.0", "List the connections between nodes."),
        row("cluster|meet", -4, forward_cluster_command, MODIFIES_CLUSTER_FLAGS)
            .usage("ip port [cluster-bus-port]")
            .with_docs("3.0.0", "Add another node to the cluster."),
        row("cluster|migrateslots", -4, forward_cluster_command, MODIFIES_CLUSTER_FLAGS)
            .usage(
                "SLOTSRANGE start-slot end-slot [start-slot end-slot ...] NODE node-id \
                 [SLOTSRANGE start-slot end-slot [start-slot end-slot ...] NODE node-id ...]",
            )
            .with_docs("9.0.0", "Move slots with their keys to other nodes."),
        row("cluster|myid", 2, forward_cluster_command, LOADING_STALE_FLAGS)
            .with_docs("3.0.0", "Return the id of this node."),
        row("cluster|myshardid", 2, forward_cluster_command, LOADING_STALE_FLAGS)
            .tips(NONDETERMINISTIC_TIPS)
            .with_docs("7.2.0", "Return the id of this node's shard."),
        row("cluster|nodes", 2, forward_cluster_command, LOADING_STALE_FLAGS)
            .tips(NONDETERMINISTIC_TIPS)
            .with_docs("3.0.0", "List the cluster's nodes, one per line."),
        row("cluster|replicas", 3, forward_cluster_command, ADMIN_FLAGS)
            .tips(NONDETERMINISTIC_TIPS)
            .usage("node-id")
            .with_docs("5.0.0", "List the replicas of a primary."),
        row("cluster|replicate", -3, forward_cluster_command, MODIFIES_CLUSTER_FLAGS)
            .usage("<node-id | NO ONE>")
            .with_docs("3.0.0", "Make this node a replica."),
        row("cluster|reset", -2, forward_cluster_command, RESET_FLAGS)
            .usage("[HARD | SOFT]")
            .with_docs("3.0.0", "Clear this node's cluster state."),
        row("cluster|saveconfig", 2, forward_cluster_command, MODIFIES_CLUSTER_FLAGS)
            .with_docs("3.0.0", "Persist the cluster state to disk."),
        row("cluster|set-config-epoch", 3, forward_cluster_command, MODIFIES_CLUSTER_FLAGS)
            .usage("config-epoch")
            .with_docs("3.0.0", "Set this node's config epoch."),
        row("cluster|setslot", -4, forward_cluster_command, MODIFIES_CLUSTER_FLAGS)
            .usage("slot <IMPORTING node-id | MIGRATING node-id | NODE node-id | STABLE> [TIMEOUT timeout]")
            .with_docs("3.0.0", "Change a slot's owner or migration state manually."),
        row("cluster|shards", 2, forward_cluster_command, LOADING_STALE_FLAGS)
            .tips(NONDETERMINISTIC_TIPS)
            .with_docs("7.0.0", "List the shards with their slots and nodes."),
        row("cluster|slaves", 3, forward_cluster_command, ADMIN_FLAGS)
            .tips(NONDETERMINISTIC_TIPS)
            .usage("node-id")
            .with_docs("3.0.0", "Legacy alias of CLUSTER REPLICAS."),
        slot_stats::ROW,
        row("cluster|slots", 2, forward_cluster_command, LOADING_STALE_FLAGS)
            .tips(NONDETERMINISTIC_TIPS)
            .with_docs("3.0.0", "List slot ranges and the nodes that serve them."),
    ],
)
.with_docs("3.0.0", "Inspect and manage the cluster.")];

#[cfg(test)]
mod tests {
    use pycluster_server::clients::WaitReason;

    use crate::testing::Node;

    #[test]
    fn membership_subcommands_are_forwarded_to_python_only_in_cluster_mode() {
        let mut node = Node::cluster_member();
        assert_eq!(node.run("cluster nodes"), "");
        let requests = node.core.server.waiting.control.take_unfetched_requests();
        assert_eq!(requests.len(), 1);
        assert_eq!(requests[0].argv, [b"CLUSTER".to_vec(), b"NODES".to_vec()]);
        assert_eq!(requests[0].local_address, "127.0.0.1");
        assert_eq!(node.session.waiting, WaitReason::Control(requests[0].id));
        Node::standalone().expect(&[
            ("CLUSTER NODES", "-ERR This instance has cluster support disabled\r\n"),
            ("CLUSTER KEYSLOT a", ":15495\r\n"),
            ("READONLY", "+OK\r\n"),
            ("ASKING", "-ERR This instance has cluster support disabled\r\n"),
        ]);
    }
}
