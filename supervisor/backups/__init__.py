"""Scheduled backups: with `up --backup-dir`, the supervisor takes backups and prunes old ones."""
