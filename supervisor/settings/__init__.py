"""The Redis settings of a cluster: defaults, validation, users and TLS."""
