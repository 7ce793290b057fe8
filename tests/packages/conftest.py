"""Runs unmodified Redis libraries against a standalone node and against a cluster's plain port.

Set `PYCLUSTER_DIFFERENTIAL_SUBJECT` (see `differential/server.py`) to use another server instead. Running
against Valkey shows whether a test itself is correct.
"""

import itertools
import os

import pytest
import redis
from celery.result import AsyncResult
from differential.server import SUBJECT_VARIABLE, start_subject
from packages.cache_port import running_cache_port
from packages.plain_port import PlainPort
from support.tiers import RUN_ALL

SERVERS = ["alone"] if SUBJECT_VARIABLE in os.environ else ["alone", "plain port"]

# An `AsyncResult` unsubscribes when it is garbage-collected. If its server has stopped, it retries for twenty
# seconds, stalling whichever test is running.
del AsyncResult.__del__


@pytest.fixture(scope="package")
def standalone_node(tmp_path_factory):
    with start_subject(tmp_path_factory.mktemp("packages")) as node:
        yield node


@pytest.fixture(scope="package")
def plain_port():
    with PlainPort() as plain_port:
        yield plain_port


@pytest.fixture(scope="package")
def cache_port():
    with running_cache_port() as cache_port:
        yield cache_port


@pytest.fixture(scope="module", params=SERVERS)
def server(request):
    """Each server in turn. A parametrized package fixture would restart its server for every file."""
    return request.getfixturevalue("standalone_node" if request.param == "alone" else "plain_port")


@pytest.fixture(scope="module")
def failovers():
    """Whether each test starts during a failover. Without `--all`, only the first of a file does."""
    return itertools.chain([True], itertools.repeat(RUN_ALL))


@pytest.fixture
def url(server, failovers):
    """The URL of a flushed server. For a plain port, the primary may just have been killed."""
    with redis.Redis(port=server.port) as client:
        client.flushall()
    if isinstance(server, PlainPort) and next(failovers):
        server.kill_primary()
    return f"redis://127.0.0.1:{server.port}/0"


@pytest.fixture
def client(url):
    """A redis-py client connected to `url`."""
    with redis.Redis.from_url(url, decode_responses=True) as client:
        yield client
