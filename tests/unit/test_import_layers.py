"""Python import layering: no package imports a higher layer, and `cluster/` does no I/O."""

import ast
import graphlib
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]

MAY_IMPORT = {
    "runtime": (),
    "cluster": ("runtime",),
    "files": ("cluster", "runtime"),
    "bus": ("files", "cluster", "runtime"),
    "node": ("files", "cluster", "runtime"),
    "server": ("node", "runtime"),
    "client": ("runtime",),
    "supervisor": ("node", "bus", "files", "cluster", "runtime"),
    "package": ("supervisor",),
    "transfer": ("client", "supervisor", "node", "cluster", "runtime"),
    "chaos": ("client", "supervisor", "bus", "files", "cluster", "runtime"),
    "bench": ("client", "supervisor", "bus", "runtime"),
}
LAZY_IMPORTS = {("cluster", "patterns"), ("async_cluster", "patterns")}
"""Allowed cycles. A client's `lock()` creates a pattern, which itself uses clients, so the call imports it
lazily.
"""
IO_MODULES = {"asyncio", "mmap", "os", "pathlib", "signal", "socket", "ssl", "subprocess", "time", "trio"}


def test_no_package_imports_one_above_it():
    violations = {
        (str(path.relative_to(ROOT)), module)
        for package, allowed in MAY_IMPORT.items()
        for path in files(package)
        for module in imported(path)
        if is_ours(module) and module.split(".")[1] not in (package, *allowed)
    }
    assert violations == set()


def test_every_package_has_a_layer():
    assert {path.parent.name for path in ROOT.glob("*/__init__.py")} == set(MAY_IMPORT)


@pytest.mark.parametrize("package", ["cluster", "bus", "node", "supervisor", "client", "client.patterns"])
def test_subpackages_have_no_import_cycles(package: str):
    """A top-level module counts as a subpackage of its own: it is either below the others or combines
    them.
    """
    dependencies: dict[str, set[str]] = {}
    depth = package.count(".") + 1
    for path in files(package):
        subpackage = subpackage_of(path.relative_to(ROOT).with_suffix("").parts, depth)
        ours = (module.split(".")[1:] for module in imported(path) if is_ours(module, f"{package}."))
        needed = {subpackage_of(tuple(parts), depth) for parts in ours} - {subpackage, "__init__"}
        dependencies.setdefault(subpackage, set()).update(
            each for each in needed if (subpackage, each) not in LAZY_IMPORTS
        )
    assert list(graphlib.TopologicalSorter(dependencies).static_order())


def test_cluster_package_imports_no_io_modules():
    found = {
        str(path.relative_to(ROOT)): names
        for path in files("cluster")
        if (names := {module.split(".")[0] for module in imported(path)} & IO_MODULES)
    }
    assert found == {}


def files(package: str) -> Iterator[Path]:
    return ROOT.joinpath(*package.split(".")).rglob("*.py")


def subpackage_of(parts: tuple[str, ...], depth: int) -> str:
    """Return the subpackage that contains a module, or the module itself if it is top-level. `depth` is the
    number of components in the parent package's name.
    """
    return parts[depth]


def is_ours(module: str, package: str = "") -> bool:
    return module.startswith(f"pycluster.{package}")


def imported(path: Path) -> Iterator[str]:
    """Yield the modules that a file imports at runtime, excluding `TYPE_CHECKING` blocks."""
    tree = ast.parse(path.read_text(encoding="utf-8"))
    type_checking_nodes = {
        id(inner)
        for node in ast.walk(tree)
        if isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING"
        for inner in ast.walk(node)
    }
    for node in ast.walk(tree):
        if id(node) in type_checking_nodes:
            continue
        if isinstance(node, ast.Import):
            yield from (name.name for name in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            yield from (f"{node.module}.{name.name}" for name in node.names)
