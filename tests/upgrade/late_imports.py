"""Imitates an in-place upgrade under a running process of an earlier release.

Run it with that release's interpreter: `late_imports.py PROCESS CHECKOUT`. It loads the modules that the
process has at its start, points their packages at the new checkout, and performs the imports that the process
defers. The new modules then have to work with the old ones that are already in memory.
"""

import ast
import importlib
import sys
from collections.abc import Iterator
from pathlib import Path

LOADED_AT_START = {
    "supervisor": ("cli.commands.up", "supervisor.supervision.run"),
    "bus": ("supervisor.nursery", "bus.process", "node.member.process"),
}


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


def main(process: str, checkout: Path) -> None:
    for name in LOADED_AT_START[process]:
        importlib.import_module(f"pycluster.{name}")
    deferred = list(deferred_imports())
    for package in ("bus", "cluster", "node", "runtime", "supervisor"):
        importlib.import_module(f"pycluster.{package}")
    loaded = set(sys.modules)
    for name, module in sys.modules.items():
        if name.partition(".")[0] == "pycluster" and hasattr(module, "__path__"):
            module.__path__ = [str(checkout.joinpath(*name.split(".")[1:] or ["package"]))]
    # An upgrade also installs the new release's dependencies.
    sys.path.extend(map(str, checkout.glob(".venv/lib/python*/site-packages")))
    for _importer, name, attributes in deferred:
        module = __import__(name, fromlist=attributes)
        for attribute in attributes:
            getattr(module, attribute)
        # An editable install falls back to the release's own files, which a real upgrade has replaced.
        assert module.__name__ in loaded or Path(module.__file__ or "").is_relative_to(checkout), name
        print(module.__file__)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
