"""Dependencies of cached values on PostgreSQL tables, and their integration with database libraries."""
