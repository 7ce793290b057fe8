"""Executors, which route commands to nodes and run them over connections."""
