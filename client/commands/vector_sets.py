"""Vector set commands, which ``client.vset()`` provides."""

import enum
import functools
import json
from collections.abc import Iterable, Mapping
from typing import Any, Literal, NoReturn

from pycluster.client.commands import replies
from pycluster.client.commands.arguments import CommandArgs, flag_args, options
from pycluster.client.commands.builders import request
from pycluster.client.commands.search_schema import pack_vector
from pycluster.client.errors import UsageError
from pycluster.client.protocol.request import CommandSet, Request, command
from pycluster.client.protocol.resp import Argument

type Vector = bytes | Iterable[float]
"""The components of a vector, or their encoding as little-endian 32-bit floats."""
type Attributes = Mapping[str, Any] | str
"""A JSON object, or its text."""
type Quantization = Literal["NOQUANT", "Q8", "BIN"] | enum.Enum
"""The name of a quantization, or a member of redis-py's ``QuantizationOptions``."""


class VectorSetCommands[V: (bytes, str)](CommandSet[V]):
    """Commands for vector sets, which find the elements with the most similar vectors."""

    @command
    def vadd(
        self,
        key: Argument,
        vector: Vector,
        element: Argument,
        reduce_dim: int | None = None,
        cas: bool = False,
        quantization: Quantization | None = None,
        ef: int | None = None,
        attributes: Attributes | None = None,
        numlinks: int | None = None,
    ) -> Request[bool]:
        """Add an element or replace its vector, and return whether the element is new.

        ``reduce_dim``, ``quantization`` and ``numlinks`` must be the same for all elements of a set.
        """
        args: list[Argument] = [*options(reduce=reduce_dim), *_vector_args(vector), element]
        if quantization is not None:
            args.append(quantization.value if isinstance(quantization, enum.Enum) else quantization)
        text: str | None = None if attributes is None else _encode_attributes(attributes)
        args += (*flag_args(cas=cas), *options(ef=ef, setattr=text, m=numlinks))
        return request("VADD", key, *args, decode=replies.as_bool)

    @command
    def vsim(
        self,
        key: Argument,
        input: Vector | str | int,
        with_scores: bool = False,
        with_attribs: bool = False,
        count: int | None = None,
        ef: int | None = None,
        filter: str | None = None,
        filter_ef: int | None = None,
        truth: bool = False,
        no_thread: bool = False,
        epsilon: float | None = None,
    ) -> Request[Any]:
        """Return the elements that are most similar to a vector, or to an element (``str`` or ``int``).

        The result is a list, best match first. With ``with_scores`` or ``with_attribs``, it is a dict from
        each element to its score or attributes. With both, the values are dicts with the keys ``score`` and
        ``attributes``.
        """
        args = (
            *(("ELE", input) if isinstance(input, (str, int)) else _vector_args(input)),
            *flag_args(withscores=with_scores, withattribs=with_attribs, truth=truth, nothread=no_thread),
            *options(count=count, epsilon=epsilon, ef=ef, filter=filter, **{"filter-ef": filter_ef}),
        )
        if with_scores and with_attribs:
            return request("VSIM", key, *args, decode=_scores_and_attributes)
        if with_scores or with_attribs:
            decode = functools.partial(_by_element, float if with_scores else _parse_attributes)
            return request("VSIM", key, *args, decode=decode)
        return request("VSIM", key, *args)

    @command
    def vrem(self, key: Argument, element: Argument) -> Request[bool]:
        """Remove an element, and return whether it existed."""
        return request("VREM", key, element, decode=replies.as_bool)

    @command
    def vismember(self, key: Argument, element: Argument) -> Request[bool]:
        """Return whether an element exists."""
        return request("VISMEMBER", key, element, decode=replies.as_bool)

    @command
    def vcard(self, key: Argument) -> Request[int]:
        """Return the number of elements."""
        return request("VCARD", key)

    @command
    def vdim(self, key: Argument) -> Request[int]:
        """Return the dimension of the stored vectors."""
        return request("VDIM", key)

    @command
    def vemb(self, key: Argument, element: Argument, raw: bool = False) -> Request[Any]:
        """Return an element's approximate vector as a list of floats, or None if it does not exist.

        With ``raw``, return a dict with the ``quantization``, the stored bytes (``raw``), the norm (``l2``)
        and, for Q8, the ``range``.
        """
        built = request("VEMB", key, element, *flag_args(raw=raw), decode=_raw_vector if raw else _components)
        built.binary = True
        return built

    @command
    def vgetattr(self, key: Argument, element: Argument) -> Request[Any]:
        """Return an element's parsed attributes, or None if it has none."""
        return request("VGETATTR", key, element, decode=_parse_attributes)

    @command
    def vsetattr(
        self, key: Argument, element: Argument, attributes: Attributes | None = None
    ) -> Request[bool]:
        """Replace an element's attributes, or remove them with None. Return whether the element exists."""
        text = "" if attributes is None else _encode_attributes(attributes)
        return request("VSETATTR", key, element, text, decode=replies.as_bool)

    @command
    def vlinks(self, key: Argument, element: Argument, with_scores: bool = False) -> Request[Any]:
        """Return an element's neighbours in each layer of the graph, or None if it does not exist.

        Each layer is a list, or with ``with_scores`` a dict of scores.
        """
        decode = _scored_layers if with_scores else None
        return request("VLINKS", key, element, *flag_args(withscores=with_scores), decode=decode)

    @command
    def vrandmember(self, key: Argument, count: int | None = None) -> Request[Any]:
        """Return a random element, or a list of ``count`` elements. A negative count allows repetitions."""
        return request("VRANDMEMBER", key, *(() if count is None else (count,)))

    @command
    def vrange(
        self, key: Argument, start: Argument, end: Argument, count: int | None = None
    ) -> Request[list[V]]:
        """Return the elements in a lexicographical range, whose bounds are written as for ZRANGEBYLEX."""
        return request("VRANGE", key, start, end, *(() if count is None else (count,)))

    @command
    def vinfo(self, key: Argument) -> Request[dict[str, Any] | None]:
        """Return the set's parameters and stats by the server's field names, or None if it does not exist."""
        return request("VINFO", key, decode=_info)


def _vector_args(vector: Vector) -> CommandArgs:
    is_packed = isinstance(vector, (bytes, bytearray, memoryview))
    return "FP32", bytes(vector) if is_packed else pack_vector(vector)  # type: ignore[arg-type]


def _encode_attributes(attributes: Attributes) -> str:
    """Return the JSON text, or an empty string, which removes the attributes. Raises UsageError."""
    if not isinstance(attributes, str):
        return json.dumps(dict(attributes), separators=(",", ":"), ensure_ascii=False, allow_nan=False)
    # The server stores any text, and invalid JSON would fail every query that returns it.
    try:
        parsed = json.loads(attributes or "{}", parse_constant=_reject_constant)
    except (ValueError, RecursionError) as exc:
        raise UsageError(f"attributes must be a dict or the text of a JSON object: {exc}") from exc
    if not isinstance(parsed, dict):
        raise UsageError(f"attributes must be a dict or the text of a JSON object, got {attributes[:40]!r}")
    return attributes


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is not valid JSON")


def _parse_attributes(reply: Any) -> Any:
    return json.loads(reply) if reply else None


def _by_element(cast: replies.Cast, reply: Any) -> dict[Any, Any]:
    return {element: cast(value) for element, value in replies.as_dict(reply).items()}


def _scores_and_attributes(reply: Any) -> dict[Any, dict[str, Any]]:
    """Decode a map from elements to pairs (RESP3), or a flat list of triples (RESP2)."""
    if isinstance(reply, dict):
        rows = [(element, *details) for element, details in reply.items()]
    else:
        rows = replies.tuple_list_decoder(3)(reply)
    return {
        element: {"score": float(score), "attributes": _parse_attributes(text)}
        for element, score, text in rows
    }


def _scored_layers(reply: Any) -> list[dict[Any, Any]] | None:
    return None if reply is None else [_by_element(float, layer) for layer in reply]


def _components(reply: Any) -> list[float | None] | None:
    return None if reply is None else replies.as_floats(reply)


def _raw_vector(reply: Any) -> dict[str, Any] | None:
    if reply is None:
        return None
    quantization, data, *numbers = reply
    scales = dict(zip(("l2", "range"), map(float, numbers), strict=False))
    return {"quantization": replies.as_str(quantization), "raw": data, **scales}


def _info(reply: Any) -> Any:
    return None if reply is None else replies.as_nested_strs(replies.as_dict(reply))
