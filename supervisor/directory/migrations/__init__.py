"""Converts the supervisor's files of earlier releases. `shared_state/migrations/` has the shared files."""
