"""The state file round-trips, and corruption is always detected."""

from pathlib import Path

import attrs
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from unit.cluster.plans import HOST_ID, planned_cluster_map, planned_view

from pycluster.cluster.consensus.persistent_state import PersistentState, initial_state
from pycluster.shared_state import state_format
from pycluster.shared_state.state_file import StateFile, load
from pycluster.shared_state.state_format import HEADER_BYTES, StateFileError, parse

FIRST = initial_state(planned_cluster_map(), HOST_ID)


@pytest.fixture
def version_1_state():
    """A state file written by the first release."""
    return (Path(__file__).parents[2] / "data" / "bus-version-1.state").read_bytes()


def nth_state(number: int) -> PersistentState:
    """Return the state of a bus that has started `number` times."""
    return attrs.evolve(FIRST, incarnation=number)


@pytest.fixture
def path(tmp_path):
    return tmp_path / "bus.state"


def test_load_returns_the_most_recently_saved_state(path):
    file = StateFile(path)
    for number in range(5):
        file.save(nth_state(number))
        assert load(path)[1] == nth_state(number)
    reopened, saved = load(path)
    assert saved == nth_state(4)
    reopened.save(nth_state(5))
    assert load(path)[1] == nth_state(5)


def test_unchanged_state_is_decoded_once(path):
    StateFile(path).save(nth_state(7))
    assert load(path)[1] is load(path)[1]


def test_saving_allocates_no_disk_space(path):
    file = StateFile(path)
    file.save(nth_state(0))
    before = path.stat()
    for number in range(1, 4):
        file.save(nth_state(number))
    after = path.stat()
    assert (after.st_size, after.st_blocks, after.st_ino) == (before.st_size, before.st_blocks, before.st_ino)


def test_file_grows_for_a_larger_state(path):
    file = StateFile(path)
    file.save(nth_state(0))
    small = path.stat().st_size
    large = initial_state(planned_cluster_map(600, 1), HOST_ID)
    file.save(large)
    assert path.stat().st_size > small
    assert load(path)[1] == large


def test_torn_write_leaves_the_previous_or_the_new_state(path):
    file = StateFile(path)
    file.save(nth_state(1))
    older = path.read_bytes()
    file.save(nth_state(2))
    newer = path.read_bytes()
    changed = [index for index in range(len(older)) if older[index] != newer[index]]
    for cut in range(changed[0] + 1, changed[-1] + 1, 97):
        path.write_bytes(newer[:cut] + older[cut:])
        assert load(path)[1] in (nth_state(1), nth_state(2))


def test_truncation_is_detected(path):
    StateFile(path).save(nth_state(1))
    content = path.read_bytes()
    for length in [*range(200), *range(200, len(content), 911), len(content) - 1]:
        with pytest.raises(StateFileError):
            parse(content[:length])


@settings(deadline=None, max_examples=200)
@given(position=st.integers(0, 40_000), flip=st.integers(1, 255))
def test_corruption_is_detected_when_only_one_state_is_saved(position, flip):
    body = state_format.encode_body(nth_state(1))
    good = (
        state_format.encode_header(65_536)
        + state_format.encode_area(0, body).ljust(65_536, b"\0")
        + bytes(65_536)
    )
    used = [*range(32), *range(HEADER_BYTES, HEADER_BYTES + 28 + len(body))]
    damaged = bytearray(good)
    damaged[used[position % len(used)]] ^= flip
    with pytest.raises(StateFileError):
        parse(bytes(damaged))


@settings(deadline=None)
@given(st.binary(max_size=200))
def test_random_bytes_are_rejected(data):
    with pytest.raises(StateFileError):
        parse(data)


def test_newer_format_version_is_rejected_and_named_in_the_error(path):
    StateFile(path).save(nth_state(1))
    content = bytearray(path.read_bytes())
    content[11] = 9
    with pytest.raises(StateFileError, match=r"unknown format version 9: .* up to 4"):
        parse(bytes(content))


@pytest.mark.parametrize("version", [2, 3, 4])
def test_file_of_an_earlier_release_is_updated_in_place(path, monkeypatch, version):
    with monkeypatch.context() as earlier:
        earlier.setattr(state_format, "FORMAT_VERSION", version)
        StateFile(path).save(nth_state(1))
    inode, (file, saved) = path.stat().st_ino, load(path)
    file.save(nth_state(2))
    assert (saved, load(path)[1], path.stat().st_ino) == (nth_state(1), nth_state(2), inode)


def test_format_version_1_is_converted_by_the_next_save(path, version_1_state):
    path.write_bytes(version_1_state)
    file, state = load(path)
    assert state.incarnation == 3
    assert [*state.committed_map.members_by_id] == [node.node_id for node in planned_view().nodes]
    file.save(state)
    assert parse(path.read_bytes()).state == state


def test_corrupted_format_version_1_is_rejected(path, version_1_state):
    for length in range(len(version_1_state)):
        path.write_bytes(version_1_state[:length])
        with pytest.raises(StateFileError):
            load(path)
    path.write_bytes(version_1_state[:-1] + b"\0")
    with pytest.raises(StateFileError, match="checksum"):
        load(path)
