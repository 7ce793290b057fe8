"""A stored subscription keeps its encoding, because clients encode it again and compare the bytes."""

import json

import attrs
import pytest

from pycluster.client.patterns.freshness.subscription import (
    LEASE_GENERATION_OFFSET,
    DatabaseKeys,
    Subscription,
)

RELEASED = {
    0: (
        b'\xfc\x01(bd899504c24eb535{"dbname": "shop", "format": 1, '
        b'"partitions": 16, "replicas": 0, "source": "1/5", '
        b'"tables": [["public.t", {}, ["t"]]], "timeline": 1}'
    ),
    2: (
        b'\xfc\x01(a02631674d05ccee{"dbname": "shop", "format": 1, '
        b'"partitions": 16, "replicas": 2, "source": "1/5", '
        b'"tables": [["public.t", {}, ["t"]]], "timeline": 1}'
    ),
}


@pytest.mark.parametrize("replicas", RELEASED)
def test_released_subscription_is_readable_and_keeps_its_stamp(replicas):
    found = Subscription.decode(DatabaseKeys("shop"), RELEASED[replicas])
    assert (found.encoded, found.replicas) == (RELEASED[replicas], ("",) * replicas)


def test_replica_identities_add_no_field():
    named = attrs.evolve(Subscription.decode(DatabaseKeys("shop"), RELEASED[0]), replicas=("1.5",))
    old, new = (json.loads(raw[LEASE_GENERATION_OFFSET:]) for raw in (RELEASED[0], named.encoded))
    assert new == old | {"replicas": ["1.5"]}
    assert Subscription.decode(named.database, named.encoded) == named
