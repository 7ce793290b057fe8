"""Records the classes that a pickled result contains and its annotation omits, such as a subclass.

The record follows the pickle, where ``pickle.loads`` ignores it. It has a line ``MODULE QUALNAME DIGEST`` for
each class, and each line is preceded by a newline. Then come the length of these lines and a final byte
that differs from pickle's.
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
from pycluster.client.patterns.errors import UnpicklableError
from pycluster.client.patterns.values.annotations import attempt
from pycluster.client.patterns.values.classes import AnnotatedClasses
from pycluster.client.patterns.values.interruptions import raise_if_interrupted
from pycluster.client.patterns.values.library_types import form_name

CLASSES_MAX: Final = 1_024
"""Maximum number of classes, and of records, that are memoized."""
_FOOTER: Final = struct.Struct(">Lc")
_FINAL_BYTE: Final = b"#"


def dump_with_classes(value: Any, annotated: Collection[type]) -> bytes:
    """Pickle a result, with a record of its classes beyond ``annotated``. Raises UnpicklableError."""
    try:
        payload, classes = _dump(value)
    except Exception as exc:  # pickling an object can raise any exception
        raise_if_interrupted(exc, _dump, value)
        raise UnpicklableError(value, str(exc) or repr(exc)) from exc
    record = "".join(sorted(_line(one) for one in classes if one not in annotated)).encode()
    return payload + record + _FOOTER.pack(len(record), _FINAL_BYTE) if record else payload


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
        if (kind := _find(module, name)) is None or _line(kind) != line:
            return False
    return True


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
    is_fixed = module.partition(".")[0] in sys.stdlib_module_names or form_name(kind) is not None
    if is_fixed or issubclass(kind, type) or _find(module, name) is not kind:
        return ""
    # Pickle accepts classes that do not support introspection. Only their names are compared.
    digest = attempt(lambda: AnnotatedClasses(kind, only_records=True).digest(), "unknown")
    return f"\n{module} {name} {digest}"


@functools.lru_cache(maxsize=CLASSES_MAX)
def _parse(record: bytes) -> list[tuple[str, str, str]]:
    """Return the module, the qualified name and the whole line of each class."""
    lines = [(line, *line.partition(" ")[::2]) for line in record.decode(errors="replace").split("\n")[1:]]
    return [(module, rest.rpartition(" ")[0], f"\n{line}") for line, module, rest in lines]


def _find(module: str, name: str) -> type | None:
    found: Any = sys.modules.get(module)
    for part in name.split("."):
        found = getattr(found, part, None)
    return found if isinstance(found, type) else None
