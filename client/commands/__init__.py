"""Typed commands, one module per family. All clients share one definition: see ``protocol/request.py``."""
