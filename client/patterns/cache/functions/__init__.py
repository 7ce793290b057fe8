"""Decorated functions: their calls, result codecs, background refresh checks, ``clear`` and pickling."""
