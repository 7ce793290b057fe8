"""The status report of a cluster, as data and as a table."""
