"""The server under test and the reference servers, which each worker starts once."""

import os
from collections.abc import Iterator

import pytest
from differential.compare import load_rules
from differential.pair import Pair
from differential.redis_port import REDIS_PORT_VARIABLE, running_redis_port
from differential.server import Server, start_oracle, start_redis, start_subject
from support.redis88 import redis_88_program


@pytest.fixture(scope="package")
def oracle(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """The reference server, Valkey 9.1."""
    with start_oracle(tmp_path_factory.mktemp("oracle")) as server:
        yield server


@pytest.fixture(scope="package")
def redis_88(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Redis 8.8, the reference for features that Valkey lacks. Skips the test if it is not installed."""
    with start_redis(tmp_path_factory.mktemp("redis-8.8"), redis_88_program()) as server:
        yield server


@pytest.fixture(scope="package")
def subject(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """The server under test, a standalone pycluster node unless `REDIS_PORT_VARIABLE` is set."""
    if REDIS_PORT_VARIABLE in os.environ:
        with running_redis_port() as port:
            yield port
        return
    with start_subject(tmp_path_factory.mktemp("subject")) as server:
        yield server


@pytest.fixture(scope="package")
def pair(subject: Server, oracle: Server) -> Pair:
    """Both servers, with the standard comparison rules."""
    return Pair(subject, oracle, load_rules())


@pytest.fixture(scope="package")
def supported(subject: Server) -> frozenset[str]:
    """Names of the commands and subcommands that the subject lists, such as ``OBJECT ENCODING``."""
    with subject.connect() as wire:
        table = wire.call(b"COMMAND")
    names = [entry.items[0].text for entry in table]
    names += [
        subcommand.items[0].text for entry in table if len(entry.items) > 9 for subcommand in entry.items[9]
    ]
    # The primary of a Redis port always records its replication stream, so ROLE reports another offset.
    omitted = {"ROLE"} if REDIS_PORT_VARIABLE in os.environ else set()
    return frozenset(name.decode().upper().replace("|", " ") for name in names) - omitted
