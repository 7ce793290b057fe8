"""The options of `up`, and the configuration that they describe."""
