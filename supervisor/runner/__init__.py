"""The supervisor process, which runs one host from startup to shutdown."""
