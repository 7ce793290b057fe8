"""Encoding of the frames that are sent to other hosts."""

from unit.cluster.plans import planned_cluster_map

from pycluster.bus.peers.links import CachingEncoder
from pycluster.cluster.messages.local import encode
from pycluster.cluster.messages.peers import CommittedMap, PromiseQuery
from pycluster.runtime.frames import encode_frame


def test_broadcast_cluster_map_is_encoded_only_once():
    encoder, message = CachingEncoder(), CommittedMap(cluster_map=planned_cluster_map())
    first = encoder.encode_message(message)
    assert first == encode_frame(encode(message))
    assert encoder.encode_message(PromiseQuery()) == encode_frame(encode(PromiseQuery()))
    assert encoder.encode_message(message) is first
