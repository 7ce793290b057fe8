"""Slot migration for the command line: plans, cost estimates and progress."""
