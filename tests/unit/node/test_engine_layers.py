"""The engine's modules import only from their own layer and the layers below."""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

SOURCE = Path(__file__).parents[3] / "node" / "engine" / "src"

# Bottom layer first. Modules of one layer may import each other.
LAYERS = (
    # Utilities that are independent of the Redis data model.
    "bits clock descriptors glob log_lines long_double memory scheduling slot tcp_liveness text tls version",
    "geo hyperloglog once resp sockets",
    "collections evict keyspace lua rdb search",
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
    "aof migration search_coordinator snapshot",
    "export",
    # The server state that combines all of these.
    "coordination_limit memory_limit server",
    # Command implementations, and the extension types with their commands.
    "commands value_types",
    # The checks that a client's command passes before it is executed.
    "dispatch",
    # Replay of commands from files.
    "loading",
    "reactor",
    # The proxy shares the parsers and the command table with the node.
    "proxy",
    "engine",
    "python testing",
)
HEIGHTS = {module: height for height, modules in enumerate(LAYERS) for module in modules.split()}

# Files that may import from a higher layer, with the reason.
EXCEPTIONS = {
    ("search/documents.rs", "value_types"): "the indexes read JSON documents, which are an extension type",
    (
        "collections/extension.rs",
        "value_types",
    ): "one list registers each extension type together with its commands",
    (
        "observe/redaction.rs",
        "commands",
    ): "some commands take other commands as arguments, whose secrets must be redacted too",
}

# The files and folders of `keyspace/`, bottom layer first. Each may import only the names before it.
KEYSPACE_LAYERS = (
    # The representation of values and entries.
    "prefetch value hasher item header entry entry_builder cell encoding",
    # State that is independent of the tables.
    "access_log deadlines defragment_state expiry_lag protection_state scheduled_flushes effects",
    # Hash tables, and the ownership of their entries.
    "segment table store entry_mut entry_table snapshot",
    # Databases.
    "database databases database_mut space",
    # The view that commands use.
    "keys edit extension",
    # Operations on the entire keyspace.
    "expire_fields expire expire_local snapshot_walk defragment protection memcached_state indexing",
    "coordination_meter",
)
KEYSPACE_ORDER = " ".join(KEYSPACE_LAYERS).split()
# Copy-on-write is mutually recursive: the store passes removed entries and tables to the snapshot, which
# later frees them through the store.
KEYSPACE_EXCEPTIONS = {("store", "snapshot")}


def production_code(file: Path) -> str:
    """Return a file's source without its tests and comments."""
    code = re.split(r"#\[cfg\(test\)\]\n(?:pub\(super\) )?mod \w+ \{", file.read_text())[0]
    return re.sub(r"//.*", "", code)


def imports(file: Path) -> Iterator[str]:
    """Yield the top-level modules that a file references, excluding its tests."""
    yield from re.findall(r"\bcrate::(\w+)", production_code(file))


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


def test_keyspace_modules_import_only_earlier_modules() -> None:
    root = SOURCE / "keyspace"
    paths = [file.relative_to(root) for file in root.rglob("*.rs") if file != root / "mod.rs"]
    modules = {path: path.with_suffix("").parts[0] for path in paths if not is_test(path)}
    assert set(modules.values()) == set(KEYSPACE_ORDER)
    upward = set()
    for path, module in modules.items():
        allowed = KEYSPACE_ORDER[: KEYSPACE_ORDER.index(module) + 1]
        # A name that `mod.rs` re-exports hides its module, so such an import is reported too.
        prefixes = f"crate::keyspace::|{'super::' * len(path.parts)}"
        imported = re.findall(rf"\b(?:{prefixes})(\w+|\W)", production_code(root / path))
        upward |= {(module, name) for name in imported if name not in allowed}
    assert upward == KEYSPACE_EXCEPTIONS
