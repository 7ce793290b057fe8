"""The state of a cluster and its collector, for `status`, `doctor`, `top`, `/metrics` and the console.

`HostState` holds this host's processes and cluster map. `NodeInfo` holds one node's parsed replies and what
follows from them; to add a fact about a node, add a property there. `NodeState` is a node's reply or the
reason why there is none, and a `Sample` holds all of them for one round of queries, with the bus's view.

A `Query` is a pipeline with a parser, and does no I/O. It is sent to all nodes concurrently, so a hung node
delays a round by at most one timeout. `query_nodes` opens a connection per query, and `Collector` keeps its
connections open. A running supervisor builds the report for `status`, because only it knows the restart
counts and crash reasons.
"""
