"""Finds the imports that would load new code into a running process after an in-place upgrade."""

import ast
import sys
from collections.abc import Iterator
from pathlib import Path


def deferred_imports() -> Iterator[tuple[str, str, tuple[str, ...]]]:
    """Yield each import of pycluster in a function of a loaded module: the function, module and names."""
    for name, module in sys.modules.items():
        if not (name.startswith("pycluster.") and (file := module.__file__ or "").endswith(".py")):
            continue
        nodes = ast.walk(ast.parse(Path(file).read_text()))
        for function in (node for node in nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)):
            importer = f"{name}.{function.name}"
            for node in ast.walk(function):
                if isinstance(node, ast.ImportFrom) and (source := node.module or "").startswith(
                    "pycluster."
                ):
                    yield importer, source, tuple(alias.name for alias in node.names)
                elif isinstance(node, ast.Import):
                    yield from ((importer, each.name, ()) for each in node.names if "pycluster." in each.name)


def unloaded_imports() -> list[tuple[str, str]]:
    """Return the functions that would load another pycluster module from disk, each with that module."""
    return [
        (importer, source)
        for importer, source, names in deferred_imports()
        if source not in sys.modules or not all(name in vars(sys.modules[source]) for name in names)
    ]
