"""Change data capture: the follower, which invalidates cached values when PostgreSQL rows change."""
