"""Finds the imports that would load new code into a running process after an in-place upgrade."""

import ast
import sys
from collections.abc import Iterator
from pathlib import Path


def deferred_imports() -> Iterator[tuple[str, ast.Import | ast.ImportFrom]]:
    """Yield each import in a loaded pycluster module that is lazy or in a function, with its importer."""
    for name, module in [*sys.modules.items()]:
        if not (name.startswith("pycluster.") and (file := module.__file__ or "").endswith(".py")):
            continue
        for node in ast.walk(ast.parse(Path(file).read_text())):
            if isinstance(node, ast.Import | ast.ImportFrom) and node.is_lazy:
                yield f"{name}.<module>", node
            elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                inner = (each for each in ast.walk(node) if isinstance(each, ast.Import | ast.ImportFrom))
                yield from ((f"{name}.{node.name}", each) for each in inner)


def unloaded_imports() -> list[tuple[str, str]]:
    """Return the importers that would load pycluster or a library from disk, each with its target."""
    late = []
    for importer, node in deferred_imports():
        for alias in node.names:
            if isinstance(node, ast.Import):
                target, is_loaded = alias.name, alias.name in sys.modules
            else:
                target, source = f"{node.module}.{alias.name}", sys.modules.get(node.module or "")
                is_loaded = source is not None and alias.name in vars(source)
            if not is_loaded and target.partition(".")[0] not in sys.stdlib_module_names:
                late.append((importer, target))
    return late
