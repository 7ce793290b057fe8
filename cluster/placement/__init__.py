"""Automatic placement: assigns nodes and slots to shards from a declared number of replicas.

A host runs a fixed set of nodes. When hosts or nodes come or go, `goals` chooses the nodes of every shard and
the coordinator commits that choice to the cluster map. `steps` derives the next few moves from the goals and
the current `layout`, so any coordinator can resume the plan. `driver` executes the steps, and `preview`
applies them to a layout in memory.

Invariants:

- A replica leaves a shard only when the remaining up-to-date copies are as many as required, and on as many
  hosts and zones as before or as the goal.
- A step moves data only to nodes that have room for it.
- Only a change of the hosts, nodes, zones or replica count starts a plan. Failovers and restarts do not.
"""
