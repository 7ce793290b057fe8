"""`pycluster-server`: a standalone node that accepts redis-server's command line and configuration file."""
