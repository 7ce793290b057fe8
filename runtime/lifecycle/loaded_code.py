"""Protects a long-running process against an upgrade that replaces pycluster's files while it runs."""

import importlib
import sys
from pathlib import Path


def import_now(*modules: str) -> None:
    """Preload the pycluster modules that are otherwise imported lazily to keep short commands fast.

    A later import could load a module of another release. `modules` omit the ``pycluster.`` prefix.
    """
    for module in modules:
        importlib.import_module(f"pycluster.{module}")


def loaded_code_fingerprint() -> int | None:
    """Return a fingerprint of the files of all loaded pycluster modules, or None if a file is missing."""
    files = [
        vars(module).get("__file__") for name, module in sys.modules.items() if name.startswith("pycluster.")
    ]
    try:
        return hash(tuple(Path(file).stat().st_ctime_ns for file in files if file))
    except FileNotFoundError:
        return None
