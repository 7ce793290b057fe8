"""The JSON commands agree with Python's `json` module and with a naive model."""

import copy
import json
import math
import random
import struct
from collections.abc import Callable, Iterator
from typing import Any

import pytest
import redis
from differential.examples import example_settings
from differential.json_model import (
    NAMES,
    NUMBERS,
    Location,
    assign,
    compact,
    merge_at,
    outermost,
    random_path,
    random_value,
    update,
    value_at,
)
from differential.server import Server
from hypothesis import given
from hypothesis import strategies as st

STEPS = 400
COMMANDS = (
    *("GET", "SET", "MERGE", "DEL", "CLEAR", "TOGGLE", "NUMINCRBY", "STRAPPEND"),
    *("ARRAPPEND", "ARRPOP", "ARRTRIM", "ARRLEN", "OBJKEYS"),
)

json_values = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.text(),
    lambda children: st.lists(children) | st.dictionaries(st.text(), children),
    max_leaves=15,
)


@pytest.fixture(scope="module")
def send(subject: Server) -> Iterator[Callable[..., Any]]:
    """Sends a command in RESP3 and returns the undecoded reply."""
    with redis.Redis(port=subject.port, protocol=3) as client:
        client.response_callbacks.clear()
        yield client.execute_command
        client.flushall()


@example_settings(100)
@given(value=json_values, is_ascii=st.booleans(), indent=st.sampled_from([None, 0, "\t"]))
def test_any_spelling_is_returned_in_the_normal_form(
    send: Callable[..., Any], value: Any, is_ascii: bool, indent: Any
) -> None:
    send("JSON.SET", "doc", "$", json.dumps(value, ensure_ascii=is_ascii, indent=indent))
    assert send("JSON.GET", "doc") == compact(value)
    formatted = send("JSON.GET", "doc", "INDENT", "  ", "NEWLINE", "\n", "SPACE", " ", "$")
    assert formatted.decode() == json.dumps([value], ensure_ascii=False, indent=2)


def test_doubles_keep_every_bit(send: Callable[..., Any]) -> None:
    doubles = [
        each for each in struct.unpack("5000d", random.Random(0).randbytes(40_000)) if math.isfinite(each)
    ]
    doubles += [0.0, -0.0, 1e15, 1e16, 1e-5, 1e-7, 5e-324]
    send("JSON.SET", "doc", "$", json.dumps(doubles))
    assert repr(json.loads(send("JSON.GET", "doc"))) == repr(doubles)


def test_mutated_text_is_accepted_exactly_if_python_accepts_it(send: Callable[..., Any]) -> None:
    rng, accepted_count = random.Random(0), 0
    for _ in range(1_500):
        text = list(json.dumps(random_value(rng, 2), ensure_ascii=False).replace('"c"', '"a"'))
        text[(at := rng.randrange(len(text))) : at + rng.randrange(2)] = rng.choice(
            ["", *'[]{}",:\\-.+05 \n\0u']
        )
        try:
            expected = json.loads("".join(text))
        except ValueError:
            with pytest.raises(redis.ResponseError, match="invalid JSON"):
                send("JSON.SET", "doc", "$", "".join(text))
            continue
        send("JSON.SET", "doc", "$", "".join(text))
        assert json.loads(send("JSON.GET", "doc"), object_pairs_hook=list) == json.loads(
            compact(expected), object_pairs_hook=list
        )
        accepted_count += 1
    assert accepted_count > 200


def _run_in_model(rng: random.Random, root: Any, found: list[Location]) -> tuple[list[Any], Any]:
    """Apply a random command to the model. Return its name and last arguments, and the expected reply."""
    value, start, stop = random_value(rng, 2), rng.randint(-4, 4), rng.randint(-4, 4)
    values = [value_at(root, at) for at in found]

    def pop(array: list[Any]) -> tuple[Any, Any]:
        popped = compact(array.pop(max(-len(array), min(start, len(array) - 1)))) if array else None
        return array, popped

    def trim(array: list[Any]) -> tuple[Any, Any]:
        kept = array[start : max(0, stop + len(array) * (stop < 0)) + 1]
        return kept, len(kept)

    def clear(old: Any) -> tuple[Any, Any]:
        return (0 if type(old) in NUMBERS else type(old)()) if old else old, bool(old)

    match name := rng.choice(COMMANDS):
        case "SET" | "MERGE" if found:
            (assign if name == "SET" else merge_at)(root, found, value)
            return [name, json.dumps(value)], b"OK"
        case "DEL":
            for at in outermost(found):
                del value_at(root, at[:-1])[at[-1]]
            return [name], len(outermost(found))
        case "CLEAR":
            return [name], update(root, outermost(found), (list, dict, *NUMBERS), clear).count(True)
        case "TOGGLE":
            return [name], update(root, found, (bool,), lambda old: (not old, int(not old)))
        case "NUMINCRBY":
            return [name, start], update(root, found, NUMBERS, lambda old: (old + start, old + start))
        case "STRAPPEND":
            return [name, '"\\u00e9\\n"'], update(
                root, found, (str,), lambda old: (old + "é\n", len(old.encode()) + 3)
            )
        case "ARRAPPEND":
            results = update(
                root, found, (list,), lambda old: ([*old, copy.deepcopy(value), 1], len(old) + 2)
            )
            return [name, json.dumps(value), 1], results
        case "ARRPOP":
            return [name, start], update(root, found, (list,), pop)
        case "ARRTRIM":
            return [name, start, stop], update(root, found, (list,), trim)
        case "ARRLEN":
            return [name], [len(each) if isinstance(each, list) else None for each in values]
        case "OBJKEYS":
            return [name], [
                [key.encode() for key in each] if isinstance(each, dict) else None for each in values
            ]
        case _:
            return ["GET"], compact(values)


@pytest.mark.parametrize("padding_bytes", [0, 4_000, 9_000], ids=["packed", "boundary", "outlined"])
def test_commands_match_the_model(send: Callable[..., Any], padding_bytes: int) -> None:
    rng = random.Random(padding_bytes)
    root: Any = None
    for step in range(STEPS):
        if step % 8 == 0 or root is None:
            items = [random_value(rng), "x" * padding_bytes, random_value(rng)]
            root = {"a": random_value(rng), "b": items, "c": random_value(rng)}
            send("JSON.SET", "doc", "$", json.dumps(root))
        path, before = random_path(rng), compact(root)
        (name, *args), expected = _run_in_model(rng, root, path.locate(root))
        context = (name, path.text, args, before.replace(b"x" * 1_000, b""))
        assert send(f"JSON.{name}", "doc", path.text, *args) == expected, context
        if name == "DEL" and expected and not root:
            root = None
        assert send("JSON.GET", "doc") == (None if root is None else compact(root)), context


def test_merge_refuses_to_copy_a_large_value_for_each_nested_match(send: Callable[..., Any]) -> None:
    document = b'{"a":' * 100 + b'"%s"' % (b"x" * 1_000_000) + b"}" * 100
    send("JSON.SET", "doc", "$", document)
    with pytest.raises(redis.ResponseError, match="grow too much at once"):
        send("JSON.MERGE", "doc", "$..a", '{"x":1}')
    assert send("JSON.GET", "doc") == document


def test_merge_patches_nested_matches_from_the_outside_in(send: Callable[..., Any]) -> None:
    rng = random.Random(0)
    for _ in range(300):
        root = {name: random_value(rng, 5) for name in NAMES}
        patch = {name: random_value(rng, 2) for name in rng.sample(NAMES, rng.randrange(3))}
        path, before = random_path(rng), compact(root)
        if found := path.locate(root):
            merge_at(root, found, patch)
            send("JSON.SET", "doc", "$", before)
            send("JSON.MERGE", "doc", path.text, json.dumps(patch))
            assert send("JSON.GET", "doc") == compact(root), (before, path.text, patch)


def _random_assignment(rng: random.Random, root: Any) -> tuple[str, list[Location]]:
    """Return a path that JSON.SET accepts, and the locations that it assigns."""
    at: Location = ()
    while (value := value_at(root, at)) and isinstance(value, dict | list) and (not at or rng.random() < 0.6):
        at += (rng.choice(list(value)) if isinstance(value, dict) else rng.randrange(len(value)),)
    text, path = "$" + "".join(f"[{key!r}]" for key in at), random_path(rng)
    if rng.random() < 0.3 and (found := path.locate(value)):
        return text + path.text[1:], [at + inner for inner in found]
    if isinstance(value, dict) and rng.random() < 0.7:
        name = f"new{rng.randrange(3)}"
        return f"{text}.{name}", [(*at, name)]
    return text, [at]


@pytest.mark.parametrize("member_count", [1, 400], ids=["small", "indexed"])
def test_mset_equals_its_assignments_in_sequence(send: Callable[..., Any], member_count: int) -> None:
    rng = random.Random(member_count)
    for _ in range(30):
        root = {
            "a": {f"m{number}": random_value(rng, 2) for number in range(member_count)},
            "b": {},
            "c": [[]],
        }
        send("JSON.SET", "doc", "$", compact(root))
        args = []
        for _ in range(rng.choice((2, 5, 40))):
            (path, targets), value = _random_assignment(rng, root), random_value(rng, 2)
            assign(root, targets, value)
            args += ["doc", path, json.dumps(value)]
        send("JSON.MSET", *args)
        assert send("JSON.GET", "doc") == compact(root), args


def test_many_lookups_in_a_large_object_stay_within_the_work_limit(send: Callable[..., Any]) -> None:
    members = {f"m{number}": number for number in range(20_000)}
    send("JSON.SET", "doc", "$", json.dumps({"members": members, "limit": 3}))
    names = [f"m{number}" for number in range(19_000, 21_000)]
    matches = {f"$.members.{name}": [members[name]] if name in members else [] for name in names}
    assert json.loads(send("JSON.GET", "doc", *matches)) == matches
    assert send("JSON.GET", "doc", "$.members[?(@ < $.limit)]") == b"[0,1,2]"
    assert send("JSON.DEL", "doc", f"$.members{names}") == 1_000

    send("JSON.MSET", *(arg for name in names for arg in ("doc", f"$.members.{name}", "0")))
    assert send("JSON.GET", "doc", "members") == compact(members | dict.fromkeys(names, 0))
