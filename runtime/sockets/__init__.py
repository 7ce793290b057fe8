"""Listening sockets and Unix sockets."""
