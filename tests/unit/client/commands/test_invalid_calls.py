"""Arguments of the wrong type raise the client's own errors, before anything is sent."""

import inspect
from contextlib import suppress
from typing import Any

import pytest

from pycluster.client import Cluster
from pycluster.client.errors import InvalidCallError, UsageError

client: Any = Cluster("127.0.0.1", 1)


def valid_argument_for(parameter: inspect.Parameter) -> Any:
    annotation = str(parameter.annotation)
    if "Mapping" in annotation:
        return {"a": 1}
    if annotation.startswith(("Sequence", "Iterable", "list")):
        return ["a"]
    return 1 if annotation.startswith(("int", "float", "Duration", "Timestamp")) else "a"


def test_error_names_the_given_and_the_expected_types():
    with pytest.raises(
        InvalidCallError, match=r"expire\(str, NoneType\).*expected expire\(name: .*time: Duration"
    ):
        client.expire("k", None)
    with pytest.raises(InvalidCallError, match=r"mset\(list\).*expected mset\(mapping: Mapping"):
        client.mset([("a", 1)])


def test_missing_argument_is_still_a_type_error():
    with pytest.raises(TypeError, match="missing 1 required"):
        client.get()


def test_method_with_one_parameter_accepts_and_rejects_every_form_of_call():
    pipe = client.pipeline()
    assert [pipe.get("k").name, pipe.get(name="k").name] == ["GET"] * 2
    with pytest.raises(InvalidCallError, match=r"get\(str, int\)"):
        pipe.get("k", 1)
    with pytest.raises(InvalidCallError, match=r"get\(str, name=str\)"):
        pipe.get("k", name="k")
    assert len(pipe) == 2


def test_no_command_raises_a_builtin_error_for_a_wrong_type():
    commands = inspect.getmembers(Cluster, lambda member: getattr(member, "is_command", False))
    assert len(commands) > 100
    for name, method in commands:
        _self, *parameters = inspect.signature(method).parameters.values()
        named = [one for one in parameters if one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD)]
        required = {one.name: valid_argument_for(one) for one in named if one.default is one.empty}
        for parameter in named:
            for wrong in (None, ["a", "b"], "text", 1, float("inf"), object()):
                with suppress(UsageError):
                    getattr(client.pipeline(), name)(**{**required, parameter.name: wrong})
