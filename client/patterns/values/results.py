"""Encodes a loader's results, so that a hit returns the types and the state that the loader returned.

With JSON and MessagePack, a result that is not plain is stored with the class and state of each object. With
every serializer, a fingerprint of the annotated classes and of ``version`` turns another release's result
into a miss. So does a digest of the function's code, if both the result and its reader have one.
"""

import collections.abc
import functools
import json
import typing
from collections.abc import Callable
from typing import Any, Final

from pycluster.client.patterns.errors import OutdatedResultError, SerializationError, UnreadableValueError
from pycluster.client.patterns.values.annotations import (
    UndefinedName,
    return_type,
)
from pycluster.client.patterns.values.attachments import (
    ATTACHMENTS_MARK,
    dump_json_tree,
    load_with_attachments,
)
from pycluster.client.patterns.values.class_table import ClassTable
from pycluster.client.patterns.values.classes import AnnotatedClasses, digest_of
from pycluster.client.patterns.values.envelope import (
    FINGERPRINT_LINE_BYTES,
    FLAG_ERROR,
    FLAG_FINGERPRINT,
    FLAG_TYPE_CONVERTED,
    FLAG_UNWRITTEN,
    HEADER_BYTES,
    NO_CODE_DIGEST,
    Entry,
    fingerprint_line,
)
from pycluster.client.patterns.values.interruptions import raise_if_interrupted
from pycluster.client.patterns.values.library_types import qualified_name
from pycluster.client.patterns.values.pickled_classes import (
    PICKLE_END,
    RECORD_END,
    are_classes_current,
    dump_with_classes,
    has_record,
    load_unrecorded,
)
from pycluster.client.patterns.values.refusals import PICKLE_REMEDY, RefusedTypeError, remedy_for
from pycluster.client.patterns.values.serializers import (
    JSON,
    MSGPACK,
    MSGPACK_EXTENSION_TYPES,
    PICKLE,
    Codec,
    Serializer,
    has_only_plain_types,
)
from pycluster.client.patterns.values.state_reader import Read, exact_reader, plain_reader
from pycluster.client.patterns.values.state_tags import Memo
from pycluster.client.patterns.values.state_writer import StateWriter, big_integer_node

_JSON_CODE: Final = JSON.code[0]
_MSGPACK_CODE: Final = MSGPACK.code[0]
STATE_CODES: Final = (_JSON_CODE, _MSGPACK_CODE)
_PICKLE_CODE: Final = PICKLE.code[0]
_CHECKED_FLAGS: Final = FLAG_FINGERPRINT | FLAG_ERROR


class ResultCodec:
    """Encodes and decodes the results of the loaders that have one return annotation, version and code.

    Attributes:
        fingerprint: What every result must have, or b"" if there are no classes and no version.
        version_fingerprint: Identifies the version and the code, for calls that share a loader's exception.
        code_digest: The digest of the loader's code, or ``NO_CODE_DIGEST``.
        bindings: The global variables that define the classes.
        error_fingerprint: What a cached exception is stored with. It is never empty, so an exception that
            release 0.9.0 stored without the digests of its classes is a miss.
        local_variant: Identifies the codecs that decode alike in this process. A reloaded module has new
            classes with the same fingerprint.
    """

    def __init__(
        self, hint: Any = Any, version: str | None = None, code_digest: bytes = NO_CODE_DIGEST
    ) -> None:
        annotated = AnnotatedClasses(hint)
        versions = [] if version is None else [f"version {version}"]
        self._classes = frozenset(annotated.definitions)
        self._digest = annotated.digest(annotated.structure if self._classes else "", *versions).encode()
        self.fingerprint = self._digest if self._classes or versions else b""
        self.error_fingerprint = digest_of(versions).encode()
        self._has_version, self.code_digest = bool(versions), code_digest
        self._line = fingerprint_line(code_digest, self._digest)
        code = b"" if code_digest == NO_CODE_DIGEST else code_digest
        self._plain_fingerprint = self._digest if code else self.fingerprint  # the line has both or neither
        self.version_fingerprint = (self.error_fingerprint if versions else b"") + code
        self.local_variant = (
            code + self.fingerprint + b"".join(sorted(b" %x" % id(one) for one in annotated.definitions))
        )
        classes = ClassTable(annotated)
        self.bindings, self._annotated_count = classes.bindings, len(classes.bindings)
        self._writers: Memo[bool, StateWriter] = Memo(
            lambda has_bytes: StateWriter(classes, has_bytes=has_bytes)
        )
        self._parser = _TreeParser(exact_reader(classes))

    def is_current(self) -> bool:
        """Return whether no class has been defined again since this codec was created."""
        for variables, name, value in self.bindings:  # noqa: SIM110  # a generator would slow down each hit
            if variables.get(name) is not value:
                return False
        return True

    def dumps(self, codec: Codec, value: Any) -> tuple[int, bytes, int, bytes]:
        """Return a result's serializer code, payload, flags and fingerprint. Raises SerializationError."""
        code = codec.serializer.code[0]
        if codec.serializer is PICKLE and type(value) is not bytes:
            pickled = dump_with_classes(value, self._classes)
            return code, pickled, 0, self._digest if has_record(pickled) else self._plain_fingerprint
        if code not in STATE_CODES or type(value) is bytes:
            return *codec.dumps(value), 0, self._plain_fingerprint
        if not self._classes and (payload := _dump_if_plain(codec.serializer, value)) is not None:
            return code, payload, 0, self._plain_fingerprint
        try:
            return code, self._dump_state(codec.serializer, value), FLAG_TYPE_CONVERTED, self._digest
        except RefusedTypeError as exc:
            raise SerializationError(value, f"{exc.describe(value)}; {remedy_for(exc.kind)}") from None
        except RecursionError:
            raise SerializationError(
                value, f"it contains itself or is nested too deeply; {PICKLE_REMEDY}"
            ) from None
        except (TypeError, ValueError, OverflowError) as exc:
            raise_if_interrupted(exc, self._dump_state, codec.serializer, value)
            raise SerializationError(value, f"{exc}; {PICKLE_REMEDY}") from exc

    def accepts(self, entry: Entry) -> bool:
        """Return whether an entry is a result of this codec, or a value that no loader has stored."""
        if entry.flags & FLAG_FINGERPRINT:
            if self.code_digest != NO_CODE_DIGEST and entry.code_digest not in (
                self.code_digest,
                NO_CODE_DIGEST,
            ):
                return False
            return entry.fingerprint == (self.error_fingerprint if entry.flags & FLAG_ERROR else self._digest)
        if entry.flags & FLAG_TYPE_CONVERTED:
            return False
        expected = self._has_version if entry.flags & FLAG_ERROR else bool(self.fingerprint)
        return not (expected and entry.cost_us) or bool(entry.flags & FLAG_UNWRITTEN)

    def loads(self, codec: Codec, entry: Entry) -> Any:
        """Decode an entry. Raises OutdatedResultError, or UnreadableValueError."""
        raw, flags, start = entry.raw, entry.flags, HEADER_BYTES + len(entry.tags)
        if flags & _CHECKED_FLAGS != FLAG_FINGERPRINT or not raw.startswith(self._line, start):
            if not self.accepts(entry):
                raise OutdatedResultError
        elif flags == FLAG_FINGERPRINT and raw[-1] != RECORD_END:  # the usual hit
            return codec.loads(entry.code, raw[start + FINGERPRINT_LINE_BYTES :])
        if flags & FLAG_TYPE_CONVERTED:
            # A near cache's copy keeps its codec, and `local_variant` covers only the annotated classes.
            if len(self.bindings) > self._annotated_count and not self.is_current():
                raise OutdatedResultError
            return self._parser.parse(entry.code, entry.payload())
        payload = entry.payload()
        if entry.code == _PICKLE_CODE and codec.serializer is PICKLE and entry.cost_us and payload:
            if payload[-1] == PICKLE_END and not entry.flags & (FLAG_ERROR | FLAG_UNWRITTEN):
                return load_unrecorded(payload)
            if has_record(payload) and not are_classes_current(payload):
                raise OutdatedResultError
        return codec.loads(entry.code, payload)

    def _dump_state(self, serializer: Serializer, value: Any) -> bytes:
        is_msgpack = serializer.code == MSGPACK.code
        tree = self._writers[is_msgpack].write(value)
        if is_msgpack:
            return MSGPACK.dump_tree(tree, big_integer_node)
        return dump_json_tree(tree)


def codec_of_loader(loader: Callable[..., Any], version: str | None, *, many: bool = False) -> ResultCodec:
    """Return the codec for a loader's results. With ``many``, they are the values of the returned mapping."""
    hint = return_type(loader)
    if (
        many
        and isinstance(origin := typing.get_origin(hint), type)
        and (isinstance(origin, UndefinedName) or issubclass(origin, collections.abc.Mapping))
    ):
        hint = typing.get_args(hint)[-1:]
        hint = hint[0] if hint else Any
    try:
        codec = _shared_codec(hint, version)
    except TypeError:  # the annotation is unhashable
        return ResultCodec(hint, version)
    if codec.bindings and not codec.is_current():
        _shared_codec.cache_clear()
        return _shared_codec(hint, version)
    return codec


def load_plain(entry: Entry) -> Any:
    """Decode a result that has the state format into plain values. Raises UnreadableValueError."""
    parser = _PLAIN_MSGPACK_PARSER if entry.code == _MSGPACK_CODE else _PLAIN_JSON_PARSER
    return parser.parse(entry.code, entry.payload())


def _dump_if_plain(serializer: Serializer, value: Any) -> bytes | None:
    """Return the form that ``set`` stores, or None if the value needs the state format."""
    try:
        # MessagePack's extension types lose details, such as the name of a time zone.
        is_lossy = serializer.code == MSGPACK.code and not has_only_plain_types(value)
        return None if is_lossy else serializer.dumps(value)
    except SerializationError, RecursionError:
        return None


class _TreeParser:
    """Parses the state format, and passes each node to a reader."""

    def __init__(self, read: Read) -> None:
        self._read = read
        self._scan_json = json.JSONDecoder(object_hook=read).scan_once  # type: ignore[attr-defined]

    def parse(self, code: int, payload: bytes) -> Any:
        try:
            return self._parse(code, payload)
        except OutdatedResultError:
            raise
        except Exception as exc:  # corrupt data can raise any exception
            raise_if_interrupted(exc, self._parse, code, payload)
            raise UnreadableValueError(f"{type(exc).__name__}: {exc}") from exc

    def _parse(self, code: int, payload: bytes) -> Any:
        if code == _MSGPACK_CODE:
            return MSGPACK.load_tree(payload, self._read)
        if payload[0] == ATTACHMENTS_MARK:
            return load_with_attachments(payload, self._read)
        value, end = self._scan_json(text := payload.decode("utf-8", "surrogatepass"), 0)
        if end != len(text):
            raise ValueError("data follows the value")
        return value


_shared_codec: Final = functools.lru_cache(maxsize=256)(ResultCodec)
_PLAIN_JSON_PARSER: Final = _TreeParser(plain_reader(frozenset()))
_PLAIN_MSGPACK_PARSER: Final = _TreeParser(
    plain_reader(frozenset(qualified_name(kind) for kind, _, _ in MSGPACK_EXTENSION_TYPES.values()))
)
UNANNOTATED: Final = ResultCodec()
"""The codec of a loader without a return annotation or a version."""
