"""Connections to nodes: connection setup, pools, and multiplexed connections shared by tasks."""
