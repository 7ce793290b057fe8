import inspect
from annotationlib import Format
from collections.abc import Sequence
from typing import Any

import pytest
from unit.client.sample_router import A, B, C, key_of, router

from pycluster.client import AsyncCluster, AsyncPipeline, Cluster, Pipeline
from pycluster.client.commands.generic import GenericCommands
from pycluster.client.commands.methods import BlockingCommands, QueuedCommands
from pycluster.client.commands.strings import StringCommands
from pycluster.client.errors import (
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
    NoAckError,
    ResponseError,
    UnexpectedReplyError,
    UsageError,
)
from pycluster.client.pipelines.queue import merge_replies
from pycluster.client.protocol.command_table import Access, CommandTable
from pycluster.client.protocol.request import (
    BroadcastRequest,
    Operation,
    OperationRunner,
    Request,
    SplitRequest,
)


class Recorder(QueuedCommands[bytes], OperationRunner):
    """Returns the operations that the command methods build, instead of running them."""

    def run(self, operation: Operation[Any]) -> Any:
        return operation


BUILD: Any = Recorder()


@pytest.mark.parametrize(
    ("operation", "args"),
    [
        (BUILD.get("k"), ("GET", "k")),
        (BUILD.set("k", "v"), ("SET", "k", "v")),
        (BUILD.set("k", "v", ex=5, xx=True), ("SET", "k", "v", "EX", 5, "XX")),
        (BUILD.set("k", "v", px=5, nx=True), ("SET", "k", "v", "PX", 5, "NX")),
        (BUILD.set("k", "v", keepttl=True), ("SET", "k", "v", "KEEPTTL")),
        (BUILD.set_and_get("k", "v", exat=9), ("SET", "k", "v", "EXAT", 9, "GET")),
        (BUILD.compare_and_set("k", "old", "new", pxat=9), ("SET", "k", "new", "IFEQ", "old", "PXAT", 9)),
        (BUILD.compare_and_delete("k", "v"), ("DELIFEQ", "k", "v")),
        (BUILD.set("k", "v", ifne="old", ex=5), ("SET", "k", "v", "EX", 5, "IFNE", "old")),
        (BUILD.set("k", "v", ifdeq="00ff"), ("SET", "k", "v", "IFDEQ", "00ff")),
        (BUILD.delex("k", ifdne="00ff"), ("DELEX", "k", "IFDNE", "00ff")),
        (BUILD.getex("k", persist=True), ("GETEX", "k", "PERSIST")),
        (BUILD.incr("k"), ("INCRBY", "k", 1)),
        (BUILD.decr("k", 3), ("DECRBY", "k", 3)),
        (BUILD.expire("k", 5, "NX"), ("EXPIRE", "k", 5, "NX")),
        (BUILD.copy("a", "b", replace=True), ("COPY", "a", "b", "REPLACE")),
    ],
)
def test_methods_build_the_expected_commands(operation: Request[Any], args: tuple[Any, ...]) -> None:
    assert operation.args == args


def test_subclass_of_a_client_inherits_its_commands() -> None:
    subclass: Any = type("Subclass", (Recorder,), {})
    assert subclass.get is Recorder.get


def test_method_signature_shows_the_result_type() -> None:
    assert inspect.signature(Cluster.get, annotation_format=Format.STRING).return_annotation == "V | None"
    assert str(inspect.signature(Cluster.keys).return_annotation) == "list[V]"


def test_conflicting_expiry_options_are_rejected() -> None:
    with pytest.raises(UsageError, match="EX and PXAT"):
        BUILD.set("k", "v", ex=1, pxat=2)


def plain_requests() -> list[Request[Any]]:
    """Build each single-request string and generic command with only its required arguments."""
    found = []
    placeholders: dict[str, Any] = {"keys": [], "mapping": {"k": 1}}
    for family in (StringCommands, GenericCommands):
        for build in vars(family).values():
            if not getattr(build, "is_command", False):
                continue
            required = [
                placeholders.get(parameter.name, 1)
                for parameter in inspect.signature(build).parameters.values()
                if parameter.name != "self"
                and parameter.default is parameter.empty
                and parameter.kind is parameter.POSITIONAL_OR_KEYWORD
            ]
            operation = build(None, *required)
            if isinstance(operation, Request):
                found.append(operation)
    return found


@pytest.mark.parametrize("request_", plain_requests(), ids=lambda one: "-".join(map(str, one.args)))
def test_typed_command_retry_safety_agrees_with_the_command_table(request_: Request[Any]) -> None:
    spec = CommandTable().find(request_.args)
    assert spec is not None
    assert spec.first_key(request_.args) == request_.key
    assert (request_.access is Access.READ) == (spec.access is Access.READ)
    argument_dependent = {
        "EXPIRE",
        "PEXPIRE",
        "GETEX",
    }  # their builders derive retry safety from the arguments
    if spec.access is Access.WRITE and request_.args[0] not in argument_dependent:
        assert request_.access is Access.WRITE


def test_mget_is_split_by_slot_and_merged_in_key_order() -> None:
    keys = [key_of(A), key_of(B), key_of(C), key_of(A)]
    operation = BUILD.mget(keys)
    parts = operation.parts(router().slots)
    assert [part.request.args for part in parts] == [
        ("MGET", keys[0], keys[0]),
        ("MGET", keys[1]),
        ("MGET", keys[2]),
    ]
    assert operation.merge(parts, [[b"a1", b"a2"], [b"b"], [None]]) == [b"a1", b"b", None, b"a2"]


def test_keys_with_a_common_tag_stay_together() -> None:
    parts = BUILD.mset({"{t}a": 1, "{t}b": 2}).parts(router().slots)
    assert [part.request.args for part in parts] == [("MSET", "{t}a", 1, "{t}b", 2)]


def test_multi_key_command_is_not_split_for_a_standalone_server() -> None:
    one = router()
    one.slots.replace_with_standalone(A)
    (part,) = BUILD.delete(key_of(A), key_of(B), key_of(C)).parts(one.slots)
    assert part.request.args == ("DEL", key_of(A), key_of(B), key_of(C))


def test_empty_key_list_sends_no_command() -> None:
    for operation, empty_result in ((BUILD.mget([]), []), (BUILD.delete(), 0), (BUILD.mset({}), None)):
        assert operation.parts(router().slots) == []
        assert operation.merge([], []) == empty_result


def test_a_broadcast_reaches_every_primary() -> None:
    operation = BUILD.dbsize()
    parts = operation.parts(router().slots)
    assert [part.node for part in parts] == [A, B, C]
    assert operation.merge(parts, [1, 2, 3]) == 6


def test_split_command_fails_if_any_part_fails() -> None:
    operation = BUILD.dbsize()
    error = ValueError("lost")
    outcome = merge_replies(operation, operation.parts(router().slots), [1, error, 3])
    assert outcome is error
    assert error.__notes__ == ["1 of the 3 parts of this command failed; the rest succeeded"]


@pytest.mark.parametrize(
    "unknown",
    [
        ConnectionLostError(B, "reset"),
        DeadlineExceededError("the reply", B, maybe_executed=True),
        NoAckError("NOACK the write timed out"),
    ],
)
def test_split_command_reports_the_part_with_an_unknown_outcome(unknown: Exception) -> None:
    operation = BUILD.flushall()
    replies = [ConnectionFailedError(A, "refused"), unknown, ResponseError("OOM")]
    assert merge_replies(operation, operation.parts(router().slots), replies) is unknown
    assert unknown.__notes__ == ["3 of the 3 parts of this command failed"]


@pytest.mark.parametrize(
    ("operation", "reply", "result"),
    [
        (BUILD.set("k", "v"), b"OK", True),
        (BUILD.set("k", "v"), "OK", True),
        (BUILD.set("k", "v", nx=True), None, False),
        (BUILD.expire("k", 1), 0, False),
        (BUILD.incr_float("k", 1.5), b"2.5", 2.5),
        (BUILD.type("k"), b"string", "string"),
        (BUILD.object_encoding("k"), None, None),
        (BUILD.get("k"), b"v", b"v"),
    ],
)
def test_replies_are_converted_to_typed_results(operation: Request[Any], reply: Any, result: Any) -> None:
    assert operation.result(reply) == result


def test_unexpected_reply_error_names_the_command() -> None:
    with pytest.raises(UnexpectedReplyError, match="INCRBY"):
        BUILD.incr("k").result([b"what"])


@pytest.mark.parametrize("client", [Cluster, AsyncCluster, Pipeline, AsyncPipeline])
def test_every_client_exposes_every_command_as_a_documented_method(client: type) -> None:
    names = [
        name
        for family in BlockingCommands.__mro__
        for name, one in vars(family).items()
        if getattr(one, "is_command", False)
    ]
    assert len(names) > 200
    for name in names:
        method = getattr(client, name)
        assert inspect.isfunction(method)
        assert method.__doc__


def test_commands_build_split_broadcast_or_single_requests() -> None:
    kinds: Sequence[type] = (type(BUILD.mget(["k"])), type(BUILD.ping()), type(BUILD.get("k")))
    assert kinds == (SplitRequest, BroadcastRequest, Request)
