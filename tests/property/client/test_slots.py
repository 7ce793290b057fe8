import crcmod.predefined
from hypothesis import given
from hypothesis import strategies as st
from unit.client.sample_router import A, B, C

from pycluster.client.address import Address
from pycluster.client.routing.slot_cache import Shard, SlotCache, SlotRange
from pycluster.client.slots import SLOT_COUNT, key_slot
from pycluster.cluster import slots
from pycluster.node import _engine

braced = st.lists(st.sampled_from([b"{", b"}", b"a", b"\x00", b"tag"]), max_size=12).map(b"".join)


crc16_xmodem = crcmod.predefined.mkCrcFun("xmodem")


def reference_key_slot(key: bytes) -> int:
    """The cluster specification's algorithm, with crcmod as an independent CRC16."""
    if b"{" in key:
        tag, brace, _ = key.split(b"{", 1)[1].partition(b"}")
        if brace and tag:
            key = tag
    return int(crc16_xmodem(key)) % SLOT_COUNT


@given(st.one_of(st.binary(max_size=40), braced))
def test_all_key_slot_implementations_match_crcmod(key: bytes) -> None:
    expected = reference_key_slot(key)
    assert (key_slot(key), slots.key_slot(key), _engine.key_slot(key)) == (expected, expected, expected)


changes = st.one_of(
    st.tuples(st.just("move"), st.integers(0, SLOT_COUNT - 1), st.sampled_from([A, B, C])),
    st.tuples(st.just("replace"), st.integers(0, SLOT_COUNT - 1), st.sampled_from([A, B, C])),
)


@given(st.lists(changes, max_size=20), st.lists(st.integers(0, SLOT_COUNT - 1), min_size=1, max_size=20))
def test_slot_cache_matches_a_dict_model(changes: list[tuple[str, int, Address]], queried: list[int]) -> None:
    cache, model = SlotCache(), dict[int, Address]()
    for kind, slot, node in changes:
        if kind == "move":
            cache.apply_moved(slot, node)
            model[slot] = node
        else:
            cache.replace([SlotRange(slot, SLOT_COUNT - 1, Shard(node))])
            model = dict.fromkeys(range(slot, SLOT_COUNT), node)
    for slot in [*queried, *(slot for _, slot, _ in changes)]:
        assert cache.primary(slot) == model.get(slot)
    assert set(cache.primaries()) >= set(model.values())
