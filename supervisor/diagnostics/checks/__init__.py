"""The checks that produce findings, and their remedies."""
