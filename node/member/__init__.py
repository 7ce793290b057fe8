"""A node as a cluster member: its links to the bus and to other nodes, and how it applies the cluster map."""
