"""From what a source sends to what a cluster can execute: its stream, its commands, and their keys."""
