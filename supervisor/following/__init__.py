"""The supervised PostgreSQL follower, and the lag of all followed databases."""
