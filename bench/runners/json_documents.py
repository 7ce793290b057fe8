"""Runner for the cost of a JSON document, relative to a string with the same text."""

import contextlib
import json
from collections.abc import Iterator
from functools import partial

from pycluster.bench import processes
from pycluster.bench.definitions.kinds.loads import JsonCost
from pycluster.bench.runners.laps import Lap, alternate
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import Server, info
from pycluster.bench.wire import Connection, encode

PIPELINE = 16
KEYS = 100_000
DOCUMENT = {
    "id": 104857600,
    "name": "Ada Lovelace",
    "email": "ada.lovelace@example.com",
    "active": True,
    "score": 98.25,
    "tags": ["admin", "beta", "newsletter"],
    "address": {"street": "12 St James's Square", "city": "London", "zip": "SW1Y 4LB"},
    "manager": None,
}
COMPACT_TEXT = json.dumps(DOCUMENT, separators=(",", ":"))
SPACED_TEXT = json.dumps(DOCUMENT)
"""The form that redis-py sends."""


@contextlib.contextmanager
def json_cost_laps(benchmark: JsonCost, setup: Setup) -> Iterator[Lap]:
    """Compare JSON commands with string commands."""
    pairs = {
        "JSON.SET with spaces": (_batches("JSON.SET", "$", SPACED_TEXT), _batches("SET", SPACED_TEXT)),
        "JSON.SET": (_batches("JSON.SET", "$", COMPACT_TEXT), _batches("SET", COMPACT_TEXT)),
        "JSON.GET": (_batches("JSON.GET", "$"), _batches("GET")),
    }
    with setup.server() as server:
        document_bytes, string_bytes = (_added_bytes(server, batches) for batches in pairs["JSON.SET"])

        def lap(turn: int) -> Measurements:
            metrics = {"memory": document_bytes / string_bytes}
            for name, pair in pairs.items():
                documents_ns, strings_ns = alternate(turn, *(partial(_lap, server, each) for each in pair))
                metrics[f"cpu, {name}"] = documents_ns / strings_ns
            return metrics

        yield lap


def _batches(command: str, *args: str) -> list[bytes]:
    """Return pipelines that run `command` once on each key. Documents and strings have separate keys."""
    prefix = "doc" if command.startswith("JSON.") else "str"
    requests = [encode((command, f"{prefix}:{number * 7_919 % KEYS:012}", *args)) for number in range(KEYS)]
    return [b"".join(requests[first : first + PIPELINE]) for first in range(0, KEYS, PIPELINE)]


def _lap(server: Server, batches: list[bytes]) -> int:
    """Return the server's CPU time for the pipelines, in nanoseconds."""
    with Connection(server.port) as connection:
        before_ns = processes.cpu_ns(server.pid)
        for payload in batches:
            connection.send(payload)
            connection.receive(PIPELINE)
        return processes.cpu_ns(server.pid) - before_ns


def _added_bytes(server: Server, batches: list[bytes]) -> int:
    before = int(info(server.port, "memory")["used_memory"])
    _lap(server, batches)
    return int(info(server.port, "memory")["used_memory"]) - before
