"""The listing: the tags of a value with automatic dependencies, as stored with the value.

Each tag follows a NUL byte and the number of its partition. A reader needs nothing else to check the value,
because a subscription that no longer has one of the tags also has new generations.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from pycluster.client.patterns.freshness.subscription import Subscription

EMPTY_LISTING: Final = b"\0"
"""The listing of a call whose dependencies are not known yet. No stored value has it."""


def encode_listing(subscription: Subscription, keys: Mapping[int, Iterable[bytes]]) -> bytes:
    """Encode the tag keys of each partition."""
    items = (
        b"%d %s" % (index, key.removeprefix(subscription.prefixes[index]))
        for index, partition_keys in keys.items()
        for key in partition_keys
    )
    return b"\0" + b"\0".join(items)


def decode_listing(subscription: Subscription, listing: bytes) -> dict[int, list[bytes]]:
    """Return the tag keys of each partition, or none if the listing does not fit this subscription."""
    keys: dict[int, list[bytes]] = {}
    for item in listing.split(b"\0")[1:]:
        number, _, tag = item.partition(b" ")
        if not number.isdigit() or len(number) > 3 or (index := int(number)) >= subscription.partitions:
            return {}
        keys.setdefault(index, []).append(subscription.prefixes[index] + tag)
    return keys


def listing_in(encoded_tags: bytes) -> bytes:
    """Return the listing in a stored value's tag list, or b"" if it has none."""
    line = encoded_tags[encoded_tags.rfind(b"\n", 0, -1) + 1 : -1]
    return line[line.find(b"\0") :] if b"\0" in line else b""
