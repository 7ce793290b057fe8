"""Runs unmodified Redis libraries against a standalone node and against a cluster's plain port.

Set `PYCLUSTER_DIFFERENTIAL_SUBJECT` (see `differential/server.py`) to use another server instead. Running
against Valkey shows whether a test itself is correct.
"""

import os

import pytest
import redis
from differential.server import SUBJECT_VARIABLE, start_subject
from packages.plain_port import PlainPort

SERVERS = ["alone"] if SUBJECT_VARIABLE in os.environ else ["alone", "plain port"]


@pytest.fixture(scope="session", params=SERVERS)
def server(request, tmp_path_factory):
    if request.param == "alone":
        server = start_subject(tmp_path_factory.mktemp("packages"))
        yield server
        server.stop()
        return
    with PlainPort() as plain_port:
        yield plain_port


@pytest.fixture
def url(server):
    """The URL of a flushed server. For a plain port, the primary has just been killed and is failing over."""
    with redis.Redis(port=server.port) as client:
        client.flushall()
    if isinstance(server, PlainPort):
        server.kill_primary()
    return f"redis://127.0.0.1:{server.port}/0"


@pytest.fixture
def client(url):
    """A redis-py client connected to `url`."""
    with redis.Redis.from_url(url, decode_responses=True) as client:
        yield client
