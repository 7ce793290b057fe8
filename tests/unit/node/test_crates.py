"""The layout of `crates/`. The compiler enforces the dependencies between the crates."""

import re
import tomllib
from pathlib import Path

import pytest

CRATES = Path(__file__).parents[3] / "crates"
NAMES = sorted(manifest.parent.name for manifest in CRATES.glob("*/Cargo.toml"))
INDEX = re.findall(r"^\| `(\w+)` \|", (CRATES / "README.md").read_text(), flags=re.MULTILINE)

# The files and folders of `keyspace/`, bottom layer first. Each may import only the names before it.
KEYSPACE_LAYERS = (
    # The representation of values and entries.
    "prefetch value hasher item header entry entry_builder cell encoding",
    # State that is independent of the tables.
    "access_log deadlines defragment_state expiry_lag journal_state protection_state scheduled_flushes",
    "effects",
    "codec",
    # Hash tables, and the ownership of their entries.
    "segment table store entry_mut entry_table snapshot",
    # Databases.
    "database databases database_mut compression_state space",
    # The view that commands use.
    "keys edit extension",
    # Operations on the entire keyspace.
    "expire_fields expire expire_local snapshot_walk defragment restore_buffers protection",
    "memcached_state indexing coordination_meter state_fields compression outdated_journals",
)
KEYSPACE_ORDER = " ".join(KEYSPACE_LAYERS).split()
# Copy-on-write is mutually recursive: the store passes removed entries and tables to the snapshot, which
# later frees them through the store.
KEYSPACE_EXCEPTIONS = {("store", "snapshot")}


def production_code(file: Path) -> str:
    """Return a file's source without its tests and comments."""
    code = re.split(r"#\[cfg\(test\)\]\n(?:pub\(super\) )?mod \w+ \{", file.read_text())[0]
    return re.sub(r"//.*", "", code)


def is_test(path: Path) -> bool:
    return any(part.endswith("tests") for part in path.with_suffix("").parts)


def dependencies(name: str) -> set[str]:
    """Return the crates of this repository that a crate links, directly or indirectly."""
    manifest = tomllib.loads((CRATES / name / "Cargo.toml").read_text())
    ours = [each for each in manifest.get("dependencies", {}) if each.startswith("pycluster-")]
    direct = {each.removeprefix("pycluster-") for each in ours}
    return direct.union(*map(dependencies, direct))


def source_files(name: str) -> list[Path]:
    return [file for file in (CRATES / name).rglob("*.rs") if "target" not in file.relative_to(CRATES).parts]


@pytest.mark.parametrize("name", NAMES)
def test_index_lists_a_crate_after_its_dependencies(name: str) -> None:
    assert dependencies(name) <= set(INDEX[: INDEX.index(name)])


@pytest.mark.parametrize("name", sorted(set(NAMES) - {"fuzz"}))
def test_crate_begins_with_a_description(name: str) -> None:
    assert (CRATES / name / "src" / "lib.rs").read_text().startswith("//! ")


def test_proxy_needs_neither_the_command_handlers_nor_the_state_of_a_node() -> None:
    assert not dependencies("proxy") & {"commands", "server", "lua"}


def test_no_crate_holds_more_than_a_quarter_of_the_code() -> None:
    lines = {name: sum(file.read_text().count("\n") for file in source_files(name)) for name in NAMES}
    assert {name for name, count in lines.items() if count > sum(lines.values()) / 4} == set()


def test_keyspace_modules_import_only_earlier_modules() -> None:
    root = CRATES / "store" / "src" / "keyspace"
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
