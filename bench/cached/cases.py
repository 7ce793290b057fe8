"""The functions that the benchmark caches, with the limits for their CPU time."""

import datetime
import decimal
import json
import pickle
from collections.abc import Callable
from typing import Any, NamedTuple

import attrs
import numpy
from pydantic import BaseModel, TypeAdapter


class Order(BaseModel):
    id: int
    name: str
    total: decimal.Decimal
    created: datetime.datetime
    tags: list[str]


class Message(BaseModel):
    role: str
    content: str


type History = list[Message] | None


class Floors(NamedTuple):
    """The highest acceptable ratios of pycluster's CPU time to that of the hand-written code."""

    hit: float
    miss: float
    async_hit: float
    async_miss: float


@attrs.define(kw_only=True)
class Case:
    """A function that returns ``value``. Its arguments are ``history``, and a number that selects the key.

    Attributes:
        annotation: The function's return annotation.
        dumps: Serializes the value in the hand-written code.
        loads: The inverse of ``dumps``.
        serializer: The serializer of pycluster's cache.
        load_count: The number of calls of :meth:`load`.
    """

    name: str
    title: str
    annotation: Any
    value: Any
    floors: Floors
    dumps: Callable[[Any], Any] = json.dumps
    loads: Callable[[Any], Any] = json.loads
    history: History = None
    serializer: str = "json"
    rounds: int = 20
    calls_per_round: int = 50
    load_count: int = 0

    def load(self) -> Any:
        """Run the function's body."""
        self.load_count += 1
        return self.value

    def is_correct(self, result: Any) -> bool:
        """Return whether a result has the type and the contents of the value."""
        if type(result) is not type(self.value):
            return False
        if isinstance(result, numpy.ndarray):
            return bool(result.dtype == self.value.dtype and numpy.array_equal(result, self.value))
        return bool(result == self.value)


def make_cases() -> list[Case]:
    """Build all cases."""
    orders = list(map(_order, range(5_000)))
    one, many = TypeAdapter(Order), TypeAdapter(list[Order])
    return [
        Case(
            name="dict",
            title="Small dict",
            annotation=dict[str, Any],
            value={"id": 7, "name": "Ada", "tags": ["a", "b"]},
            floors=Floors(0.6, 1.7, 0.55, 2.5),
        ),
        Case(
            name="model",
            title="Small model",
            annotation=Order,
            value=orders[7],
            floors=Floors(0.8, 1.9, 0.65, 2.6),
            dumps=one.dump_json,
            loads=one.validate_json,
        ),
        Case(
            name="list",
            title="5,000 models",
            annotation=list[Order],
            value=orders,
            floors=Floors(0.85, 4.9, 1.0, 5.9),
            dumps=many.dump_json,
            loads=many.validate_json,
            rounds=10,
            calls_per_round=1,
        ),
        Case(
            name="argument",
            title="40 models as argument",
            annotation=str,
            value="Paris",
            floors=Floors(2.7, 2.7, 2.0, 3.1),
            history=[Message(role="user", content="x" * 500 + str(number)) for number in range(40)],
            rounds=15,
            calls_per_round=15,
        ),
        Case(
            name="array",
            title="8 MB array",
            annotation=numpy.ndarray,
            value=numpy.random.default_rng(0).standard_normal((2_000, 1_024), dtype=numpy.float32),
            floors=Floors(1.7, 1.5, 1.2, 1.7),
            dumps=pickle.dumps,
            loads=pickle.loads,
            serializer="pickle",
            rounds=10,
            calls_per_round=2,
        ),
    ]


def _order(number: int) -> Order:
    return Order(
        id=number,
        name=f"name {number}",
        total=decimal.Decimal(number) / 10,
        created=datetime.datetime(2027, 1, 1, tzinfo=datetime.UTC) + datetime.timedelta(seconds=number),
        tags=["a", "b"],
    )
