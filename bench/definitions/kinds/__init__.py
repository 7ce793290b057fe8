"""The benchmark types and the metrics they report."""
