"""The `pycluster` command line. It is the top layer, and may use every other package."""
