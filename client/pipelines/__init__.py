"""Pipelines and transactions, which queue commands and send them together."""
