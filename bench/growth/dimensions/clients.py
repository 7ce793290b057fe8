"""The number of connections and tasks, and of the things that they wait for."""

import itertools
from collections.abc import Sequence
from functools import partial

from pycluster.bench.growth.cases import (
    RECEIVE,
    Command,
    Containing,
    Dimension,
    Interface,
    Operation,
    Scenario,
)
from pycluster.bench.growth.dimensions.common import IDLE, INFO, ORDINARY, STATUS, at_ports, whole

NAMES_PER_COMMAND = 500
PUSH_AND_POP = Operation("push and pop", [("RPUSH {t}own job", 1), ("BLPOP {t}own 5", "job")])
TRANSACTION = at_ports(
    "watched transaction", ("WATCH {t}own", "OK"), ("MULTI", "OK"), ("SET {t}own v", "QUEUED"), ("EXEC", "OK")
)


def _naming(command: str, template: str, size: int) -> Sequence[Command]:
    batches = itertools.batched(range(size), NAMES_PER_COMMAND, strict=False)
    return [(command, *(template % index for index in batch)) for batch in batches]


def _connections(size: int) -> Scenario:
    return Scenario(
        crowd=[["GET {t}k"]] * size,
        operations=[
            *ORDINARY,
            PUSH_AND_POP,
            at_ports("CLIENT INFO", ("CLIENT INFO", Containing("id="))),
            INFO,
            IDLE,
            STATUS,
            whole("CLIENT LIST", ("CLIENT LIST", Containing("id="))),
        ],
    )


def _tasks(size: int) -> Scenario:
    def writes(name: str, value_bytes: int) -> Operation:
        steps = [(("SET", "{t}k", b"v" * value_bytes), "OK")]
        return Operation(name, steps, via=[Interface.ASYNC_CLIENT], tasks=size)

    return Scenario(
        operations=[
            Operation("GET", [("GET {t}missing", None)], via=[Interface.ASYNC_CLIENT], tasks=size),
            Operation("INCR", [("INCR {t}count", int)], via=[Interface.ASYNC_CLIENT], tasks=size),
            writes("SET of 20 KB on shared connections", 20_000),
            writes("SET of 70 KB on pooled connections", 70_000),
        ]
    )


def _blocked(size: int) -> Scenario:
    return Scenario(
        crowd=[[f"BLPOP {{t}}list{index} 3600"] for index in range(size)],
        operations=[*ORDINARY, PUSH_AND_POP, INFO, IDLE],
    )


def _messaging(prefix: str) -> list[Operation]:
    publish = "SPUBLISH" if prefix == "S" else "PUBLISH"
    return [
        Operation("publish and receive", [(f"{publish} {{t}}own hello", int), (RECEIVE, "hello")]),
        Operation("publish to nobody", [(f"{publish} {{t}}nobody hello", 0)]),
        Operation(
            "subscribe and unsubscribe",
            [(f"{prefix}SUBSCRIBE {{t}}new", "{t}new"), (f"{prefix}UNSUBSCRIBE {{t}}new", "{t}new")],
        ),
    ]


def _subscriptions(prefix: str, template: str, size: int) -> Scenario:
    return Scenario(
        session=[*_naming(f"{prefix}SUBSCRIBE", template, size), f"{prefix}SUBSCRIBE {{t}}own"],
        operations=[*ORDINARY, *_messaging(prefix), INFO, IDLE],
    )


def _subscribers(size: int) -> Scenario:
    return Scenario(
        crowd=[[f"SUBSCRIBE user:{index}"] for index in range(size)],
        session=["SUBSCRIBE {t}own"],
        operations=[*ORDINARY, *_messaging(""), IDLE],
    )


def _tracked_keys(size: int) -> Scenario:
    return Scenario(
        crowd=[["HELLO 3", "CLIENT TRACKING ON", *_naming("MGET", "{t}%d", size)]],
        operations=[*ORDINARY, _tracking(""), INFO, IDLE],
    )


def _tracked_prefixes(size: int) -> Scenario:
    prefixes = " ".join(f"PREFIX p{index}:" for index in range(size))
    return Scenario(
        crowd=[["HELLO 3", f"CLIENT TRACKING ON BCAST {prefixes}"]],
        operations=[*ORDINARY, _tracking("BCAST PREFIX new:"), IDLE],
    )


def _tracking(options: str) -> Operation:
    return at_ports(
        "start and stop tracking",
        (f"CLIENT TRACKING ON {options}", "OK"),
        ("GET {t}new", None),
        ("CLIENT TRACKING OFF", "OK"),
    )


def _watched_keys(size: int) -> Scenario:
    return Scenario(crowd=[_naming("WATCH", "{t}%d", size)], operations=[*ORDINARY, TRANSACTION, INFO])


def _own_watched_keys(size: int) -> Scenario:
    steps = [*((command, "OK") for command in _naming("WATCH", "{t}%d", size)), ("UNWATCH", "OK")]
    return Scenario(operations=[whole("WATCH and UNWATCH", *steps)])


DIMENSIONS = (
    Dimension("connections", 20, 2_000, _connections),
    Dimension("tasks", 50, 2_000, _tasks),
    Dimension("blocked-clients", 20, 2_000, _blocked),
    Dimension("channels", 100, 10_000, partial(_subscriptions, "", "user:%d")),
    Dimension("channels-sharded", 100, 10_000, partial(_subscriptions, "S", "{t}user:%d")),
    Dimension("patterns", 50, 5_000, partial(_subscriptions, "P", "user:%d:*")),
    Dimension("subscribers", 10, 1_000, _subscribers),
    Dimension("tracked-keys", 500, 50_000, _tracked_keys),
    Dimension("tracked-prefixes", 20, 2_000, _tracked_prefixes),
    Dimension("watched-keys", 100, 10_000, _watched_keys),
    Dimension("watched-keys-of-one-client", 50, 5_000, _own_watched_keys),
)
