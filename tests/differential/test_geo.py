"""Polygon searches return the same members, order and distances as Valkey."""

import random

import pytest
from differential.pair import Pair
from differential.wire import Argv


def _corners(rng: random.Random, longitude: float, latitude: float, size: float) -> tuple[bytes, ...]:
    """Return BYPOLYGON with up to nine vertices around a point, in random order so that edges cross."""
    count = rng.randint(3, 9)
    degrees = [
        b"%.9f" % min(max(center + rng.uniform(-size, size), -limit), limit)
        for _ in range(count)
        for center, limit in ((longitude, 180.0), (latitude, 85.0))
    ]
    return (b"BYPOLYGON", b"%d" % count, *degrees)


@pytest.mark.extended
@pytest.mark.parametrize("size", [0.01, 1.0, 20.0, 90.0])
def test_polygon_search_returns_same_members_as_valkey(pair: Pair, size: float) -> None:
    rng = random.Random(size)
    longitude, latitude = rng.uniform(-170, 170), rng.uniform(-70, 70)
    spread = min(size * 1.5, 15.0)
    points = [
        (
            b"%.9f" % (longitude + rng.uniform(-spread, spread) / 2),
            b"%.9f" % (latitude + rng.uniform(-spread, spread)),
        )
        for _ in range(300)
    ]
    commands: list[Argv] = [(b"GEOADD", b"k", *point, b"m%d" % index) for index, point in enumerate(points)]
    for _ in range(40):
        polygon = _corners(rng, longitude, latitude, size)
        commands += [
            (b"GEOSEARCH", b"k", *polygon),
            (b"GEOSEARCH", b"k", *polygon, b"WITHDIST", b"WITHCOORD", b"ASC"),
            (b"GEOSEARCH", b"k", *polygon, b"COUNT", b"3", b"ANY"),
            (b"GEOSEARCHSTORE", b"found", b"k", *polygon, b"COUNT", b"5", b"DESC", b"STOREDIST"),
        ]
    pair.check(commands)


@pytest.mark.parametrize("args", [
    "FROMLONLAT 1 1", "FROMMEMBER m", "BYRADIUS 1 km", "BYBOX 1 1 km", "BYPOLYGON 3 0 0 2 0 2 2",
    "BYPOLYGON 2 0 0 1 1",
    "BYPOLYGON 4 0 0 1 1 2 2", "BYPOLYGON x 0 0 1 1", "BYPOLYGON 3 0 0 1 1 x 2", "BYPOLYGON 3 0 0 1 1 190 2",
])  # fmt: skip
def test_bypolygon_combined_with_other_origins_or_shapes_matches_valkey(pair: Pair, args: str) -> None:
    polygon = b"BYPOLYGON 3 0 0 2 0 2 2".split()
    others = args.encode().split()
    pair.check(
        [
            (b"GEOADD", b"k", b"1.5", b"0.5", b"m"),
            (b"GEOSEARCH", b"k", *polygon, *others),
            (b"GEOSEARCH", b"k", *others, *polygon),
            (b"GEOSEARCH", b"missing", *others, *polygon),
            (b"GEOSEARCH", b"k", *others, b"ASC", b"ASC", b"ASC", b"ASC"),
        ]
    )
