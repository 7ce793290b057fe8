"""The ACL file, which is read at the start and by ``ACL LOAD``, and written by ``ACL SAVE``."""

import logging
from pathlib import Path
from typing import Protocol

from pycluster.node._engine import EngineError
from pycluster.runtime.files import replace_file
from pycluster.runtime.text_files import TextEncodingError, decode_text

log = logging.getLogger(__name__)

FILE_BYTES_MAX = 16 * 1024 * 1024
"""A larger file is not an ACL file; a hundred thousand users fit in."""


class AclEngine(Protocol):
    """The part of the engine that knows the users."""

    def config_get(self, pattern: str) -> dict[str, str]:
        """As ``Engine.config_get``."""

    def load_users(self, text: bytes, path: str) -> None:
        """As ``Engine.load_users``."""

    @property
    def passed_over_rules(self) -> list[str]:
        """As ``Engine.passed_over_rules``."""

    def users_text(self) -> bytes:
        """As ``Engine.users_text``."""


def load_acl_file(engine: AclEngine) -> None:
    """Load the users from the file that ``aclfile`` names, if it names one.

    Raises EngineError with everything that is wrong in the file.
    """
    if path := path_of(engine):
        load(engine, path, read(path))


def log_passed_over(engine: AclEngine) -> None:
    """Log a warning about rules that have no effect here, if the users that were loaded last have any."""
    if rules := engine.passed_over_rules:
        log.warning("rules about commands that only other servers have are passed over: %s", ", ".join(rules))


def path_of(engine: AclEngine) -> str:
    """The file's path; empty if there is none."""
    return engine.config_get("aclfile")["aclfile"]


def load(engine: AclEngine, path: str, text: bytes) -> None:
    """Load the users from a file's text; raises EngineError with everything that is wrong in it."""
    if len(text) > FILE_BYTES_MAX:
        raise EngineError(f"Error loading ACLs, file '{path}' is larger than {FILE_BYTES_MAX} bytes")
    try:
        decoded = decode_text(text)
    except TextEncodingError as exc:
        raise EngineError(f"Error loading ACLs from '{path}': {exc}") from exc
    engine.load_users(decoded.encode("utf-8", "surrogateescape"), path)


def read(path: str) -> bytes:
    """Read the file, up to one byte more than is allowed; raises EngineError if it can't be read."""
    try:
        with Path(path).open("rb") as file:
            return file.read(FILE_BYTES_MAX + 1)
    except OSError as exc:
        raise EngineError(f"Error loading ACLs, opening file '{path}': {exc.strerror}") from exc


def write(path: Path, text: bytes) -> None:
    """Replace the file, and keep its permissions."""
    try:
        mode = path.stat().st_mode & 0o777
    except FileNotFoundError:
        mode = 0o600
    replace_file(path, text, mode=mode)
