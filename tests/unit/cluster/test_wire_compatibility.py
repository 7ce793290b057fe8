"""Messages and state files recorded from release 0.3.0 decode, and encode again to the same bytes.

Each sample sets every field, in nested records too, so a changed wire name or field order fails here. The
bytes also feed the digests by which hosts compare their cluster maps. Never record the samples again: after
renaming a field, pin its old name with `wire_names`.
"""

import importlib
from pathlib import Path

import cbor2
import pytest

from pycluster.cluster import messages
from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.messages import local
from pycluster.cluster.view import ClusterView
from pycluster.cluster.wire import from_plain, to_plain

SAMPLES = {
    name: bytes.fromhex(data)
    for name, data in map(
        str.split, (Path(__file__).parents[2] / "data/wire-36cf50a3.txt").read_text().splitlines()
    )
}
STORED_RECORDS: dict[str, type[object]] = {"bus.state": PersistentState, "view": ClusterView}


@pytest.fixture(scope="module", autouse=True)
def _register_all_messages():
    for path in Path(messages.__path__[0]).glob("[a-z]*.py"):
        importlib.import_module(f"{messages.__name__}.{path.stem}")
    importlib.import_module("pycluster.bus.process")


@pytest.mark.parametrize("name", sorted(SAMPLES.keys() - STORED_RECORDS.keys()))
def test_released_message_round_trips_byte_for_byte(name):
    message = local.decode(cbor2.loads(SAMPLES[name]))
    assert cbor2.dumps(local.encode(message)) == SAMPLES[name]


@pytest.mark.parametrize("name", STORED_RECORDS)
def test_released_state_record_round_trips_byte_for_byte(name):
    record = from_plain(STORED_RECORDS[name], cbor2.loads(SAMPLES[name]), name)
    assert cbor2.dumps(to_plain(record)) == SAMPLES[name]
