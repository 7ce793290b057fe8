"""Each row of the reference's table of limits has the number of the code, and a test that reaches it."""

import re

import pytest
from support.limits import LIMITS
from support.shell_blocks import CHECKOUT

TOPOLOGY, DATA = "cluster/test_topology_limits.py", "cluster/test_data_limits.py"
ROWS = {
    "Hosts": ("cluster/map/cluster_map.py", "HOSTS_MAX", TOPOLOGY),
    "Nodes": ("cluster/view.py", "NODE_COUNT_MAX", TOPOLOGY),
    "Client ports": ("supervisor/changes/options/port_requests.py", "PORTS_MAX", TOPOLOGY),
    "Bind addresses": ("runtime/bind.py", "ADDRESSES_MAX", TOPOLOGY),
    "Zone name": ("runtime/zones.py", "ZONE_CHARS_MAX", TOPOLOGY),
    "Socket path": ("supervisor/directory/layout.py", "SOCKET_PATH_BYTES_MAX", TOPOLOGY),
    "Databases": ("crates/config/src/table/mod.rs", "INT_MAX", TOPOLOGY),
    "Users": ("cluster/map/setting_limits.py", "USERS_MAX", "hosts/test_user_limit.py"),
    "Users and settings": ("cluster/map/setting_limits.py", "SETTINGS_BYTES_MAX", "hosts/test_user_limit.py"),
    "Key": ("crates/resp/src/parser.rs", "BULK_BYTES_MAX", DATA),
    "String": ("crates/resp/src/parser.rs", "BULK_BYTES_MAX", DATA),
    "Memcached key": ("crates/resp/src/memcached.rs", "KEY_BYTES_MAX", TOPOLOGY),
    "Function libraries": ("crates/commands/src/scripting/function.rs", "LIBRARIES_BYTES_MAX", DATA),
    "Search indexes": ("crates/search/src/catalog.rs", "NAMES_MAX", DATA),
    "Index name": ("crates/search/src/catalog.rs", "NAME_BYTES_MAX", DATA),
    "Index definition": ("crates/search/src/definition/mod.rs", "DEFINITION_BYTES_MAX", DATA),
    "All index definitions": ("crates/search/src/catalog.rs", "ENCODED_BYTES_MAX", DATA),
    "Index fields": ("crates/search/src/definition/mod.rs", "FIELDS_MAX", DATA),
    "Index TEXT fields": ("crates/search/src/definition/mod.rs", "TEXT_FIELDS_MAX", DATA),
    "Index prefixes": ("crates/search/src/definition/mod.rs", "PREFIXES_MAX", DATA),
    "Index stopwords": ("crates/search/src/definition/mod.rs", "STOPWORDS_MAX", DATA),
    "Index synonyms": ("crates/search/src/text/synonyms.rs", "MEMBERS_MAX", DATA),
    "Index vector dimensions": ("crates/vector/src/params.rs", "DIMENSIONS_MAX", DATA),
    "Vector set dimensions": ("crates/vector/src/set/mod.rs", "DIMENSIONS_MAX", DATA),
    "JSON nesting": ("crates/json/src/lib.rs", "DEPTH_MAX", DATA),
    "JSON document": ("crates/json/src/lib.rs", "DOCUMENT_BYTES_MAX", DATA),
    "Filter capacity": ("crates/commands/src/extension_types/filters/mod.rs", "CAPACITY_MAX", DATA),
    "Sketch size": ("crates/commands/src/extension_types/sketches/storage.rs", "NEW_SKETCH_BYTES_MAX", DATA),
    "Sketch depth": ("crates/sketch/src/grid.rs", "DEPTH_MAX", DATA),
    "Top-k items": ("crates/sketch/src/top_k/mod.rs", "K_MAX", DATA),
    "T-digest compression": ("crates/sketch/src/t_digest/mod.rs", "COMPRESSION_MAX", DATA),
}
"""The source file, the constant and the test file of each row."""


def constant(file: str, name: str) -> int:
    """Evaluate an integer constant of a Python or Rust file."""
    [expression] = re.findall(
        rf"(?m)^(?:.*const )?{name}(?:: \w+)? = ([^;\n]+)", (CHECKOUT / file).read_text()
    )
    value = 1
    for factor in expression.replace("i32::MAX as i64", str(2**31 - 1)).split("*"):
        number, _, shift = factor.partition("<<")
        value *= int(number) << int(shift or 0)
    return value


def test_table_has_the_numbers_of_the_code() -> None:
    assert {name: constant(file, each) for name, (file, each, _test) in ROWS.items()} == LIMITS


@pytest.mark.parametrize("name", LIMITS)
def test_each_row_has_a_test_that_restores_a_backup(name: str) -> None:
    _file, constant_name, test_file = ROWS[name]
    source = (CHECKOUT / "tests" / test_file).read_text()
    assert f'LIMITS["{name}"]' in source or f'"{name}": Case(' in source or constant_name in source
    assert '"backup"' in source
    assert '"restore"' in source
