"""One step of an application's worker, which runs with the client and the Python of either release.

Usage: python -c 'import worker' PORT SERIALIZER STEP. It is imported, because the results of a script's
functions are not shared between Python versions.
"""

import datetime
import decimal
import enum
import sys
import uuid

from pycluster.client import Cluster
from pycluster.client.patterns import Cache


class Colour(enum.Enum):
    RED = "red"


VALUES = {
    "number": 7,
    "text": "é",
    "rows": [{"id": 1, "price": 1.5, "note": None}],
    "compressed": "page " * 5_000,
}
ARGUMENTS = (
    1,
    1.5,
    "é",
    b"\xff",
    None,
    (1, "a"),
    [1, 2],
    {"a": 1},
    {"a", "b", "c"},
    Colour.RED,
    datetime.date(2020, 1, 2),
    datetime.datetime(2020, 1, 2, tzinfo=datetime.UTC),
    decimal.Decimal("1.50"),
    uuid.UUID(int=1),
)

port, serializer, step = sys.argv[1:]
cache = Cache(Cluster("127.0.0.1", int(port)), serializer=serializer)


@cache.cached(ttl=600)
def loaded_in(argument):
    """Return the step in which the loader ran."""
    return step


if step == "write":
    for name, value in VALUES.items():
        cache.set(name, value, ttl=600)
if step == "read":
    assert {name: cache.get(name) for name in VALUES} == VALUES
for argument in ARGUMENTS:
    assert loaded_in(argument) == {"read": "write", "invalidate": "reload"}.get(step, step), argument
    if step in ("read", "invalidate"):
        loaded_in.invalidate(argument)
