"""The lifecycle of a node process: event loop, listening, loading and shutdown."""
