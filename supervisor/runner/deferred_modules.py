"""The modules that a supervisor preloads, because a lazy import could happen after an upgrade."""

DEFERRED_MODULES = (
    "bus.peers.stream",
    "cluster.consensus.recovery",
    "cluster.controller.replica_placement",
    "node.acl_file",
    "node.settings.override_file",
    "node.settings.units",
    "runtime.own_certificate",
    "supervisor.changes.checks.plan_impact",
    "supervisor.changes.commit",
    "supervisor.terminal",
)
