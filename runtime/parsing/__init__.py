"""Parsers for replies, patterns, units and text files."""
