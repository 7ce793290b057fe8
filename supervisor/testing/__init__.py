"""Temporary servers and clusters for users' test suites."""
