"""The scheduled duties of a host: backups, and the follower of a PostgreSQL database."""
