"""Turns the options of `up` into a cluster configuration: nodes, ports, hosts, settings and secrets."""
