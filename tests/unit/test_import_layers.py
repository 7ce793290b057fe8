"""Python import layering: no package imports a higher layer, and `cluster/` does no I/O."""

import ast
import functools
import graphlib
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]

MAY_IMPORT = {
    "runtime": (),
    "cluster": ("runtime",),
    "shared_state": ("cluster", "runtime"),
    "bus": ("shared_state", "cluster", "runtime"),
    "node": ("shared_state", "cluster", "runtime"),
    "client": ("runtime",),
    "supervisor": ("node", "bus", "shared_state", "cluster", "runtime"),
    "transfer": ("client", "supervisor", "node", "cluster", "runtime"),
    "cdc": ("client", "runtime"),
    "chaos": ("transfer", "cdc", "client", "supervisor", "bus", "node", "shared_state", "cluster", "runtime"),
    "bench": ("chaos", "cdc", "client", "supervisor", "bus", "cluster", "runtime"),
    "cli": (
        "bench",
        "chaos",
        "cdc",
        "transfer",
        "client",
        "supervisor",
        "bus",
        "node",
        "shared_state",
        "cluster",
        "runtime",
    ),
    "package": ("cli",),
}
RELEASED_ENTRY_POINT = {("supervisor/__main__.py", "pycluster.cli.main.main")}
IO_MODULES = {"asyncio", "mmap", "os", "pathlib", "signal", "socket", "ssl", "subprocess", "time", "trio"}


def test_no_package_imports_one_above_it():
    violations = {
        (str(path.relative_to(ROOT)), module)
        for package, allowed in MAY_IMPORT.items()
        for path in files(package)
        for module in imported(path)
        if is_ours(module) and module.split(".")[1] not in (package, *allowed)
    }
    assert violations == RELEASED_ENTRY_POINT


def test_redis_server_command_line_imports_only_the_node():
    modules = {module for path in files("cli.redis_server") for module in imported(path) if is_ours(module)}
    others = {module.split(".")[1] for module in modules if not is_ours(module, "cli.redis_server.")}
    assert others == {"node", "runtime"}


def test_every_package_has_a_layer():
    assert {path.parent.name for path in ROOT.glob("*/__init__.py")} == set(MAY_IMPORT)


@pytest.mark.parametrize(
    "package", ["runtime", "cluster", "bus", "node", "supervisor", "client", "client.patterns"]
)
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
        dependencies.setdefault(subpackage, set()).update(needed)
    assert list(graphlib.TopologicalSorter(dependencies).static_order())


@pytest.mark.parametrize("with_types", [False, True])
def test_modules_have_no_import_cycles(with_types: bool):
    """Imports inside functions count too."""
    paths = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__"): path
        for package in MAY_IMPORT
        for path in files(package)
    }
    sorter: graphlib.TopologicalSorter[str] = graphlib.TopologicalSorter()
    for module, path in paths.items():
        for full_name in filter(is_ours, imported(path, with_types=with_types)):
            name = full_name.removeprefix("pycluster.")
            needed = name if name in paths else name.rpartition(".")[0]
            sorter.add(module, needed)
    sorter.prepare()  # raises CycleError, which names the modules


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


def imported(path: Path, *, with_types: bool = False) -> Iterator[str]:
    """Return the modules that a file imports. `TYPE_CHECKING` blocks count only `with_types`."""
    return (name for name, is_type_only in parse_imports(path) if with_types or not is_type_only)


@functools.cache
def parse_imports(path: Path) -> list[tuple[str, bool]]:
    """Return each name that a file imports, and whether the import is in a `TYPE_CHECKING` block."""
    imports: list[tuple[str, bool]] = []
    pending: list[tuple[ast.AST, bool]] = [(ast.parse(path.read_text(encoding="utf-8")), False)]
    while pending:
        node, is_type_only = pending.pop()
        if isinstance(node, ast.Import):
            imports += [(name.name, is_type_only) for name in node.names]
        elif isinstance(node, ast.ImportFrom) and node.module:
            imports += [(f"{node.module}.{name.name}", is_type_only) for name in node.names]
        elif not isinstance(node, ast.expr):
            is_type_only |= isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING"
            pending += [(child, is_type_only) for child in ast.iter_child_nodes(node)]
    return imports
