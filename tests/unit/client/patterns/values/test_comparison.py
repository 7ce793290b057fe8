import collections
import datetime
import decimal
import enum
import pickle
import uuid

import pytest

from pycluster.client.patterns.values.comparison import has_same_content


class Row:
    """Like a Django model, it equals every row with the same ID."""

    def __init__(self, id, name):
        self.id, self.name, self.related = id, name, [self]

    def __eq__(self, other):
        return self.id == other.id


class Color(enum.Enum):
    RED = 1
    BLUE = 2


def distinct_values():
    return [
        *(None, 1, 1.0, True, float("nan"), "a", b"a", [1], (1,), [1, 2], [2, 1], {1}, {2}),
        *({"a": 1}, {"a": 2}, {"b": 1}, collections.defaultdict(list, a=[1]), collections.deque([1])),
        *(Row(1, "a"), Row(1, "b"), Color.RED, Color.BLUE, int, str, len, object()),
        *(decimal.Decimal(1), decimal.Decimal(2), uuid.UUID(int=1), uuid.UUID(int=2)),
        *(datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC), datetime.datetime(2020, 1, 1)),
    ]


def test_value_has_the_same_content_only_as_its_own_copy():
    for index, value in enumerate(distinct_values()):
        matches = [other for other, one in enumerate(distinct_values()) if has_same_content(value, one)]
        assert matches == [index], value


@pytest.mark.parametrize("kind", [dict, collections.Counter, collections.OrderedDict, set])
def test_order_of_a_dict_or_a_set_does_not_count(kind):
    assert has_same_content(kind({0: 1, 8: 2}), kind({8: 2, 0: 1}))


def test_object_that_pickle_rejects_is_compared_by_equality():
    with pytest.raises(TypeError):
        pickle.dumps(memoryview(b"a"))
    assert has_same_content(memoryview(b"a"), memoryview(b"a"))
    assert not has_same_content(memoryview(b"a"), memoryview(b"b"))
