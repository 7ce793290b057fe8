"""The previous release's messages, and the stored records of earlier releases, decode and encode again to the
same bytes.

The samples set every field, in nested records too, so a changed wire name or field order fails here. Fix the
code, not the samples: after renaming a field, pin its old name with `wire_names`.

When `PREVIOUS_RELEASE` advances, record new samples with that release's encoder. Keep the older `bus.state`
and `view` samples, because stored data must still open.
"""

import importlib
from pathlib import Path

import cbor2
import pytest

from pycluster.cluster import messages
from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.messages import local
from pycluster.cluster.view import ClusterView
from pycluster.cluster.wire import codec_of, from_plain, to_plain
from pycluster.runtime.lifecycle.release import PREVIOUS_RELEASE

SAMPLES = {
    path.stem.removeprefix("wire-"): {
        name: bytes.fromhex(data) for name, data in map(str.split, path.read_text().splitlines())
    }
    for path in (Path(__file__).parents[2] / "data").glob("wire-*.txt")
}
STORED_RECORDS: dict[str, type[object]] = {"bus.state": PersistentState, "view": ClusterView}


@pytest.fixture(scope="module", autouse=True)
def _register_all_messages():
    for path in Path(messages.__path__[0]).glob("[a-z]*.py"):
        importlib.import_module(f"{messages.__name__}.{path.stem}")
    importlib.import_module("pycluster.bus.process")


@pytest.mark.parametrize("name", sorted(SAMPLES[PREVIOUS_RELEASE].keys() - STORED_RECORDS.keys()))
def test_released_message_round_trips_byte_for_byte(name):
    released = SAMPLES[PREVIOUS_RELEASE][name]
    assert cbor2.dumps(local.encode(local.decode(cbor2.loads(released)))) == released


@pytest.mark.parametrize("release", sorted(SAMPLES))
@pytest.mark.parametrize("name", STORED_RECORDS)
def test_released_state_record_round_trips_byte_for_byte(name, release):
    record = from_plain(STORED_RECORDS[name], cbor2.loads(SAMPLES[release][name]), name)
    assert cbor2.dumps(to_plain(record)) == SAMPLES[release][name]


@pytest.mark.parametrize(
    ("release", "digest"),
    [("0.3.0", "a0d61e85dba2ac78"), ("0.9.0", "515f756dc60eeb56"), ("0.10.0", "1d122497d89e11a0")],
)
def test_stored_cluster_map_keeps_the_digest_that_the_previous_release_computes(release, digest):
    state = from_plain(PersistentState, cbor2.loads(SAMPLES[release]["bus.state"]), "state")
    assert state.committed_map.digest.hex() == digest


def test_codec_supports_the_annotations_of_every_message():
    """A codec is built on first use, and rejects a `type` alias, for example."""
    assert len({*map(codec_of, local._classes.values())}) == len(local._classes)
