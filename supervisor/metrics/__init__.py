"""The metrics process, which serves `/metrics` for all nodes of a host in Prometheus format."""
