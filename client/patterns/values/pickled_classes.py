"""Records the classes that a pickled result contains and its annotation omits, such as a subclass.

The record follows the pickle, where ``pickle.loads`` ignores it. It has a line ``MODULE QUALNAME DIGEST`` for
each class, and each line is preceded by a newline. Then come the length of these lines and a final byte
that differs from pickle's. If there is no class to record, only another final byte follows. A loader's pickle
that ends with neither is from release 0.9.0 or earlier, and its classes are unknown.
"""

import functools
import importlib
import io
import pickle
import struct
import sys
from collections.abc import Collection
from typing import Any, Final

from pycluster.client.forks import defer_forks
from pycluster.client.patterns.errors import OutdatedResultError, UnpicklableError, UnreadableValueError
from pycluster.client.patterns.values.annotations import attempt
from pycluster.client.patterns.values.classes import CLASSES_MAX, class_digest, is_standard_module
from pycluster.client.patterns.values.interruptions import raise_if_interrupted
from pycluster.client.patterns.values.redefinitions import find_class

PICKLE_END: Final = pickle.STOP[0]
"""The last byte of a pickle that nothing follows."""
_FOOTER: Final = struct.Struct(">Lc")
_FINAL_BYTE: Final = b"#"
RECORD_END: Final = _FINAL_BYTE[0]
"""The last byte of a pickle that a record follows."""
_NO_RECORD: Final = b"!"


def dump_with_classes(value: Any, annotated: Collection[type]) -> bytes:
    """Pickle a result, with a record of its classes beyond ``annotated``. Raises UnpicklableError."""
    try:
        payload, classes = _dump(value)
    except Exception as exc:  # pickling an object can raise any exception
        raise_if_interrupted(exc, _dump, value)
        raise UnpicklableError(value, str(exc) or repr(exc)) from exc
    record = "".join(sorted(_line(one) for one in classes if one not in annotated)).encode()
    return payload + (record + _FOOTER.pack(len(record), _FINAL_BYTE) if record else _NO_RECORD)


def has_record(payload: bytes) -> bool:
    """Return whether a record follows a pickle."""
    return payload[-1:] == _FINAL_BYTE


def are_classes_current(payload: bytes) -> bool:
    """Return whether every class in a pickle's record has the same definition in this process."""
    end = len(payload) - _FOOTER.size
    for module, name, line in _parse(payload[end - int.from_bytes(payload[end:-1]) : end]):
        if module not in sys.modules:  # unpickling would import it too
            with defer_forks():
                attempt(functools.partial(importlib.import_module, module), None)
        if (kind := find_class(module, name)) is None or _line(kind) != line:
            return False
    return True


def load_unrecorded(payload: bytes) -> Any:
    """Unpickle a result of an earlier release.

    Raises:
        OutdatedResultError: it has a class from outside the standard library, which may have changed.
        UnreadableValueError: it is corrupt.
    """
    try:
        return _load_standard(payload)
    except OutdatedResultError:
        raise
    except Exception as exc:  # corrupt data can raise any exception
        raise_if_interrupted(exc, _load_standard, payload)
        raise UnreadableValueError(f"{type(exc).__name__}: {exc}") from exc


class _StandardUnpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str, /) -> Any:
        if not is_standard_module(module):
            raise OutdatedResultError
        return super().find_class(module, name)


def _load_standard(payload: bytes) -> Any:
    return _StandardUnpickler(io.BytesIO(payload)).load()


class _RecordingPickler(pickle.Pickler):
    def __init__(self, file: io.BytesIO) -> None:
        super().__init__(file, protocol=5)
        self.classes: set[type] = set()

    def reducer_override(self, obj: Any) -> Any:
        self.classes.add(type(obj))
        return NotImplemented


def _dump(value: Any) -> tuple[bytes, set[type]]:
    pickler = _RecordingPickler(file := io.BytesIO())
    pickler.dump(value)
    return file.getvalue(), pickler.classes


@functools.lru_cache(maxsize=CLASSES_MAX)
def _line(kind: type) -> str:
    """Return a class's line, or "" if no deploy changes the class or if it cannot be found by its name."""
    module, name = str(kind.__module__), kind.__qualname__
    if issubclass(kind, type) or find_class(module, name) is not kind or not (digest := class_digest(kind)):
        return ""
    return f"\n{module} {name} {digest}"


@functools.lru_cache(maxsize=CLASSES_MAX)
def _parse(record: bytes) -> list[tuple[str, str, str]]:
    """Return the module, the qualified name and the whole line of each class."""
    lines = [(line, *line.partition(" ")[::2]) for line in record.decode(errors="replace").split("\n")[1:]]
    return [(module, rest.rpartition(" ")[0], f"\n{line}") for line, module, rest in lines]
