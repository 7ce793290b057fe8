"""The engine's modules import only from their own layer and the layers below."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

SOURCE = Path(__file__).parents[3] / "node" / "engine" / "src"

# Bottom layer first. Modules of one layer may import each other.
LAYERS = (
    # Utilities that are independent of the Redis data model.
    "bits clock descriptors glob log_lines long_double memory scheduling slot text tls version",
    "geo hyperloglog resp",
    "collections evict keyspace lua rdb",
    "segmented",
    # Command metadata, without the implementations.
    "command_table",
    # Access control.
    "acl",
    "config",
    # Per-client and shared client state.
    "clients disk",
    # Independent components of a node's state other than its keys.
    "access changes hot_keys links observe ownership scripts tracking",
    "pubsub replication",
    "aof migration snapshot",
    "export",
    # The server state that combines all of these.
    "memory_limit server",
    # Command implementations, and the extension types with their commands.
    "commands value_types",
    # The checks that a client's command passes before it is executed.
    "dispatch",
    # Replay of commands from files.
    "loading",
    "reactor",
    "engine",
    "python testing",
)
HEIGHTS = {module: height for height, modules in enumerate(LAYERS) for module in modules.split()}

# Files that may import from a higher layer, with the reason.
EXCEPTIONS = {
    (
        "collections/extension.rs",
        "value_types",
    ): "one list registers each extension type together with its commands",
    (
        "observe/redaction.rs",
        "commands",
    ): "some commands take other commands as arguments, whose secrets must be redacted too",
}


def imports(file: Path) -> Iterator[str]:
    """Yield the top-level modules that a file references, excluding its tests."""
    code = re.split(r"#\[cfg\(test\)\]\n(?:pub\(super\) )?mod \w+ \{", file.read_text())[0]
    yield from re.findall(r"\bcrate::(\w+)", re.sub(r"//.*", "", code))


def is_test(path: Path) -> bool:
    return any(part.endswith("tests") for part in path.with_suffix("").parts)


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


def test_every_module_is_assigned_to_a_layer() -> None:
    modules = re.findall(r"^(?:pub )?mod (\w+);", (SOURCE / "lib.rs").read_text(), flags=re.MULTILINE)
    assert sorted(modules) == sorted(HEIGHTS)


def test_layering_exceptions_are_still_needed() -> None:
    assert all(module in set(imports(SOURCE / path)) for path, module in EXCEPTIONS)
