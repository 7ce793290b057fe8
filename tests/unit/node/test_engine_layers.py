"""The engine's modules import what lies below them, and nothing from above."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

SOURCE = Path(__file__).parents[3] / "node" / "engine" / "src"

# From below. Modules of one layer may import each other.
LAYERS = (
    # What knows nothing of Redis's data.
    "bits clock descriptors glob log_lines long_double memory scheduling slot text tls version",
    "geo hyperloglog resp",
    "collections evict keyspace lua rdb",
    "segmented",
    # What commands are, without what runs them.
    "command_table",
    # Who may run them.
    "acl",
    "config",
    # What is kept of each client, and of all together.
    "clients disk",
    # What a node holds beside its keys, each by itself.
    "access changes hot_keys links observe ownership scripts tracking",
    "pubsub replication",
    "aof image migration",
    "export",
    # The node that has all of these.
    "memory_limit server",
    # What runs a command.
    "commands",
    # What a client's command passes before it is run.
    "dispatch",
    # Files whose commands are run again.
    "loading",
    "reactor",
    "engine",
    "python testing",
)
HEIGHTS = {module: height for height, modules in enumerate(LAYERS) for module in modules.split()}

# Files that reach up, and why they have to.
EXCEPTIONS = {
    ("observe/secrets.rs", "commands"): "commands ask about others, whose secrets are no less secret there",
}


def imports(file: Path) -> Iterator[str]:
    """The top-level modules that a file's code names, its tests left out."""
    code = re.split(r"#\[cfg\(test\)\]\n(?:pub\(super\) )?mod \w+ \{", file.read_text())[0]
    yield from re.findall(r"\bcrate::(\w+)", re.sub(r"//.*", "", code))


def is_test(path: Path) -> bool:
    return path.stem.endswith("tests") or "tests" in path.parts


@pytest.mark.parametrize("module", sorted(HEIGHTS))
def test_module_imports_only_from_its_own_layer_and_below(module: str) -> None:
    files = [SOURCE / f"{module}.rs", *(SOURCE / module).rglob("*.rs")]
    above = {
        (str(path), imported)
        for file in files
        if file.exists() and not is_test(path := file.relative_to(SOURCE))
        for imported in imports(file)
        if HEIGHTS.get(imported, 0) > HEIGHTS[module]
    }
    assert above - set(EXCEPTIONS) == set()


def test_every_module_has_its_layer() -> None:
    modules = re.findall(r"^(?:pub )?mod (\w+);", (SOURCE / "lib.rs").read_text(), flags=re.MULTILINE)
    assert sorted(modules) == sorted(HEIGHTS)


def test_exceptions_are_still_needed() -> None:
    assert all(module in set(imports(SOURCE / path)) for path, module in EXCEPTIONS)
