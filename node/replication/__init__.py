"""The node's side of replication: the link to its primary, the state of its data, and slot exports."""
