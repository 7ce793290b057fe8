"""The configuration of a host as values: its nodes, ports, settings and users."""
