"""The native accelerator behaves like its pure-Python twin, for seeded random input that may be invalid."""

import enum
import gc
import inspect
import random
import weakref
from collections.abc import Callable
from types import ModuleType
from typing import Any

import hiredis
import pytest
from support.accelerator import native_module

from pycluster.client.address import Address
from pycluster.client.errors import ResponseError, WrongTypeError
from pycluster.client.protocol.accelerator import pure
from pycluster.client.protocol.command_table import READ, Access
from pycluster.client.protocol.request import BroadcastRequest, Request
from pycluster.client.protocol.resp import UNANSWERED, ReplyParser
from pycluster.client.routing.slot_cache import Shard
from pycluster.client.slots import SLOT_COUNT

CASES = 400


class Text(str):
    def __str__(self) -> str:
        return "not the value"


class Data(bytes):
    pass


class Ratio(float):
    def __repr__(self) -> str:
        return "not the value"


class Level(enum.IntEnum):
    HIGH = 7


PLAIN: list[Any] = [
    "",
    "é",
    "😀",
    "\0",
    b"",
    b"\xff\r\n",
    "x" * 1_000,
    0,
    -1,
    2**63 - 1,
    -(2**63),
    2**63,
    10**30,
]
PLAIN += [0.1, -0.0, 1e16, 1e-7, float("inf"), float("nan")]
UNUSUAL: list[Any] = [
    "\udcff",
    "{\udc80}",
    Text("{a}b"),
    Data(b"a"),
    Ratio(1.5),
    Level.HIGH,
    bytearray(b"{a}"),
]
UNUSUAL += [memoryview(b"abcd")[::2], "\ud800", None, True, ["a"], 10**5_000]

SHARDS = [Shard(Address("a", 1)), Shard(Address("b", 1)), Shard(Address("a", 1), (Address("c", 1),)), None]
TABLE = [SHARDS[slot % len(SHARDS)] for slot in range(SLOT_COUNT)]


def argument(rng: random.Random) -> Any:
    choice = rng.random()
    if choice < 0.3:
        return rng.choice(UNUSUAL if choice < 0.03 else PLAIN)
    key = "".join(rng.choices("ab{}", k=rng.randrange(6)))
    return key if choice < 0.8 else key.encode()


def arguments(rng: random.Random, count: int) -> tuple[Any, ...]:
    return tuple(argument(rng) for _ in range(count))


def request_fields(rng: random.Random) -> dict[str, Any]:
    args = ("CMD", *arguments(rng, rng.choice((0, 1, 1, 2, 5, 11))))
    fields = {"args": args, "key": args[1] if len(args) > 1 else None, "access": rng.choice(list(Access))}
    common = {"decode": int, "binary": True, "use_token": rng.random() < 0.5}
    rare = {"prelude": (b"x",), "block_ms": 5, "noscript_fallback": (), "spans_shards": True}
    fields |= {name: value for name, value in common.items() if rng.random() < 0.3}
    return fields | {name: value for name, value in rare.items() if rng.random() < 0.02}


def outcome_of(function: Callable[..., Any], *args: Any) -> Any:
    try:
        return function(*args)
    except Exception as exc:
        return type(exc), str(exc), vars(exc)


def exercise_commands(commands: Any, rng: random.Random) -> list[Any]:
    positions = list(range(len(commands)))
    observed = [commands.slots(), list(commands.group_by_primary(TABLE).items()), commands.join(positions)]
    chosen = [position for position in positions if rng.random() < 0.7]
    commands.add_tokens(chosen, b"%prefix", rng.randrange(1_000_000, 2_000_000), b"%suffix")
    return [
        *observed,
        commands.slots(),
        commands.join(positions),
        commands.join(chosen),
        commands.byte_count(),
    ]


def request_storage(module: Any, rng: random.Random) -> Any:
    fields = module.RequestFields(**request_fields(rng))
    for name, value in request_fields(rng).items():
        if rng.random() < 0.3:
            setattr(fields, name, value)
    return [getattr(fields, name) for name in pure.RequestFields.__slots__]


def single_command(module: Any, rng: random.Random) -> Any:
    args = ("CMD", *arguments(rng, rng.randrange(12)))
    return [module.pack_command(args), module.pack_command(list(args))]


def key_reads(module: Any, rng: random.Random) -> Any:
    return exercise_commands(module.pack_each("GET", list(arguments(rng, rng.randrange(12)))), rng)


def chunk(module: Any, rng: random.Random) -> Any:
    requests = [Request(**request_fields(rng)) for _ in range(rng.randrange(8))]
    commands, *details = module.pack_chunk(requests, rng.randrange(1, 400))
    return exercise_commands(commands, rng), details


def pipeline(module: Any, rng: random.Random) -> Any:
    commands = module.CommandList(6, None, Request)
    observed = []
    for _ in range(rng.randrange(8)):
        is_request = rng.random() < 0.97
        operation = Request(**request_fields(rng)) if is_request else BroadcastRequest(("PING",), READ, list)
        observed.append(outcome_of(lambda one: type(commands.add(one)).__name__, operation))
    if (packed := commands.pack()) is not None:
        observed += [exercise_commands(packed[0], rng), *packed[1:]]
    fields = [
        [getattr(one, name, None) for name in pure.RequestFields.__slots__] for one in commands.operations
    ]
    return observed, len(commands), list(map(type, commands.operations)), fields


def awaited(handle: Any) -> Any:
    with pytest.raises(StopIteration) as stop:
        next(handle.__await__())
    return stop.value.value


def handles(module: Any, rng: random.Random) -> Any:
    commands = module.CommandList(10, "the pipeline", Request)
    queued = [commands.add(Request((name, "k"), "k", READ)) for name in ("GET", "TTL")]
    if rng.random() < 0.8:
        commands.outcomes[:] = rng.choices([UNANSWERED, None, b"v", WrongTypeError("WRONGTYPE")], k=2)
    uses: list[Callable[[Any], Any]] = [
        lambda one: one.result(),
        lambda one: (repr(one), one.name, repr(one.outcome), one.upper(), weakref.ref(one)() is one),
        lambda one: one.missing,
        lambda one: one._missing,
        lambda one: awaited(one) is one,
    ]
    return [outcome_of(use, one) for use in uses for one in queued]


def multi_key_command(module: Any, rng: random.Random) -> Any:
    args_per_key = rng.randint(1, 3)
    args, trailing_args = arguments(rng, rng.randint(1, 10) * args_per_key), arguments(rng, rng.randrange(2))
    groups = module.group_by_slot(args[::args_per_key])
    return groups, exercise_commands(module.pack_parts("MSET", args, trailing_args, *groups), rng)


def merging(module: Any, rng: random.Random) -> Any:
    slots, part_indexes = pure.group_by_slot(tuple(rng.choices("abcde", k=rng.randrange(8))))
    replies: list[Any] = [
        [rng.random() for _ in range(part_indexes.count(part))] for part in range(len(slots))
    ]
    if replies and rng.random() < 0.3:
        replies[rng.randrange(len(replies))] = rng.choice([[], [1], [1, 2, 3], None, 5, b"a", {"a": 1}, {1}])
    return module.merge_in_order(part_indexes, replies)


def reply_handling(module: Any, rng: random.Random) -> Any:
    frames = [
        b"+OK\r\n",
        b"$1\r\n\xff\r\n",
        b"_\r\n",
        b"-ERR no\r\n",
        b"*1\r\n:1\r\n",
        b">1\r\n+push\r\n",
        b"?\r\n",
    ]
    parser, replies = ReplyParser(decode=rng.random() < 0.5), ["earlier"]
    parser.feed(b"".join(rng.choices(frames, weights=[5, 5, 5, 3, 5, 2, 1], k=rng.randrange(8))))
    args = (parser.gets, parser.decodes, replies, rng.randrange(8), hiredis.PushNotification)
    stop = outcome_of(module.read_replies, *args)
    target = [None] * 10
    is_complete = module.store_results(target, rng.sample(range(10), rng.randint(len(replies), 10)), replies)
    found = [
        module.find_instances(kind(replies), base) for kind in (list, tuple) for base in (ResponseError, list)
    ]
    return stop, repr(replies), repr(target), is_complete, found


@pytest.fixture
def native() -> ModuleType:
    return native_module()


@pytest.mark.parametrize(
    "scenario",
    [
        request_storage,
        single_command,
        key_reads,
        chunk,
        pipeline,
        handles,
        multi_key_command,
        merging,
        reply_handling,
    ],
)
def test_both_implementations_return_and_raise_the_same(native, scenario):
    completed = 0
    for seed in range(CASES):
        expected = outcome_of(scenario, pure, random.Random(seed))
        assert outcome_of(scenario, native, random.Random(seed)) == expected, f"seed {seed}"
        completed += not (expected and inspect.isclass(expected[0]))
    assert completed > CASES // 2


def test_native_module_has_the_names_and_parameters_of_its_twin(native):
    assert sorted(native.__all__) == sorted(pure.__all__)
    for name in set(pure.__all__) - {"PackedCommands", "Queued"}:  # only the accelerator constructs these
        ours, twin = (list(inspect.signature(getattr(module, name)).parameters) for module in (native, pure))
        assert ours == twin


def test_plain_arguments_are_packed_without_the_twin(native):
    commands = native.CommandList(1, None, Request)
    commands.add(Request(("CMD", *PLAIN), "é", READ))
    assert type(commands.pack()[0]) is native.PackedCommands
    assert type(native.pack_parts("CMD", tuple(PLAIN), (), [0], [0])) is native.PackedCommands


@pytest.mark.parametrize("is_constructed", [False, True])
def test_reference_cycle_through_native_objects_is_collected(native, is_constructed):
    key: Any = Text("k")
    commands = native.CommandList(1, key, Request)
    key.request = Request(("GET", key), key, READ)
    key.handle = commands.add(key.request)
    if is_constructed:
        assert commands.operations[0].key is key
    reference = weakref.ref(key)
    del key, commands
    gc.collect()
    assert reference() is None
