"""Modules that the fork server preloads, and that every node therefore inherits."""

import subprocess
import sys

import pytest

FORBIDDEN_MODULES = {
    *("_ssl", "cryptography", "spake2", "idna.core", "asyncio", "anyio", "click", "rich", "psutil", "h11"),
    *("importlib.metadata", "email", "zipfile", "decimal", "bz2", "lzma"),
    *("pycluster.client", "pycluster.cli.main", "pycluster.supervisor.configuration.cluster_config"),
}

PROGRAM = """
import linecache, sys
at_first = {*sys.modules}
from pycluster.supervisor import nursery
nursery.preload()
print(*{*sys.modules} - at_first)
print(len(linecache.cache))

import idna, ssl, trio
from tempfile import gettempdir
from trio.testing import memory_stream_pair
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
trio.SSLStream(memory_stream_pair()[0], context, server_hostname="host")
is_same = ssl.SSLError is sys.modules["ssl"].SSLError
print(idna.encode("b\\xfccher.example").decode(), bool(gettempdir()), is_same)
"""


@pytest.fixture(scope="module")
def output_lines() -> list[str]:
    """The output lines of a new process that has run the fork server's preload."""
    result = subprocess.run([sys.executable, "-c", PROGRAM], stdout=subprocess.PIPE, text=True, check=True)
    return result.stdout.splitlines()


def test_rarely_needed_modules_are_not_preloaded(output_lines: list[str]) -> None:
    assert FORBIDDEN_MODULES & {*output_lines[0].split()} == set()


def test_bus_and_node_modules_are_preloaded_to_survive_an_upgrade(output_lines: list[str]) -> None:
    assert {"pycluster.bus.process", "pycluster.node.member.process"} <= {*output_lines[0].split()}


def test_source_of_generated_methods_is_dropped_from_linecache(output_lines: list[str]) -> None:
    assert int(output_lines[1]) < 20


def test_deferred_module_is_loaded_on_first_use(output_lines: list[str]) -> None:
    assert output_lines[2] == "xn--bcher-kva.example True True"
