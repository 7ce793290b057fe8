"""Runner for the cost of a JSON document, relative to a string with the same text."""

import contextlib
import json
from collections.abc import Iterator
from functools import partial

from pycluster.bench.definitions.kinds.loads import JsonCost
from pycluster.bench.runners.laps import Lap, alternate, pipelined_cpu_ns
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import Server
from pycluster.bench.wire import encode, info_number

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
        "JSON.SET with spaces": (_requests("JSON.SET", "$", SPACED_TEXT), _requests("SET", SPACED_TEXT)),
        "JSON.SET": (_requests("JSON.SET", "$", COMPACT_TEXT), _requests("SET", COMPACT_TEXT)),
        "JSON.GET": (_requests("JSON.GET", "$"), _requests("GET")),
    }
    with setup.server() as server:
        document_bytes, string_bytes = (_added_bytes(server, requests) for requests in pairs["JSON.SET"])

        def lap(turn: int) -> Measurements:
            metrics = {"memory": document_bytes / string_bytes}
            for name, pair in pairs.items():
                documents_ns, strings_ns = alternate(
                    turn, *(partial(pipelined_cpu_ns, server, each) for each in pair)
                )
                metrics[f"cpu, {name}"] = documents_ns / strings_ns
            return metrics

        yield lap


def _requests(command: str, *args: str) -> list[bytes]:
    """Return requests that run `command` once on each key. Documents and strings have separate keys."""
    prefix = "doc" if command.startswith("JSON.") else "str"
    return [encode((command, f"{prefix}:{number * 7_919 % KEYS:012}", *args)) for number in range(KEYS)]


def _added_bytes(server: Server, requests: list[bytes]) -> int:
    before_bytes = info_number(server.port, "used_memory")
    pipelined_cpu_ns(server, requests)
    return info_number(server.port, "used_memory") - before_bytes
