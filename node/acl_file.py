"""The ACL file, which is read at startup and by ``ACL LOAD``, and written by ``ACL SAVE``."""

import logging
from collections.abc import Mapping
from pathlib import Path

from pycluster.node._engine import Engine, EngineError
from pycluster.runtime.files import replace_file
from pycluster.runtime.parsing.text_files import TextEncodingError, decode_text
from pycluster.runtime.redis_conf import split_args

log = logging.getLogger(__name__)

FILE_BYTES_MAX = 16 * 1024 * 1024
"""Size limit for the ACL file, enough for a hundred thousand users."""


def load_acl_file(engine: Engine) -> None:
    """Load the users from ``aclfile``, if it is configured.

    Raises `EngineError` listing every error in the file.
    """
    if path := acl_file_path(engine):
        load(engine, path, read(path))


def log_ignored_rules(engine: Engine) -> None:
    """Log a warning if the last loaded users had rules that were ignored."""
    if rules := engine.passed_over_rules:
        log.warning("ignoring ACL rules for commands that only other servers implement: %s", ", ".join(rules))


def acl_file_path(engine: Engine) -> str:
    """Return the ACL file's path, or an empty string if none is configured."""
    return engine.config_get("aclfile")["aclfile"]


def load(engine: Engine, path: str, text: bytes) -> None:
    """Load the users from a file's contents. Raises `EngineError` listing every error."""
    if len(text) > FILE_BYTES_MAX:
        raise EngineError(f"Error loading ACLs, file '{path}' is larger than {FILE_BYTES_MAX} bytes")
    try:
        decoded = decode_text(text)
    except TextEncodingError as exc:
        raise EngineError(f"Error loading ACLs from '{path}': {exc}") from exc
    engine.load_users(decoded.encode("utf-8", "surrogateescape"), path)


def user_lines(engine: Engine) -> dict[str, str]:
    """Return the ACL file's line for each of the engine's users, by name."""
    lines = engine.users_text().decode("utf-8", "surrogateescape").split("\n")
    return {line.split(" ")[1]: line for line in lines if line}


def replace_users(engine: Engine, rules: Mapping[str, str]) -> None:
    """Replace the rules of the given users. Empty rules delete a user, and other users are unchanged.

    Raises `EngineError`, in which case nothing changes.
    """
    lines = [line for name, line in user_lines(engine).items() if name not in rules]
    lines += [" ".join(["user", name, *split_args(each)]) for name, each in rules.items() if each]
    engine.load_users("\n".join(lines).encode("utf-8", "surrogateescape"), "the cluster map")


def read(path: str) -> bytes:
    """Read the file, up to one byte beyond the size limit. Raises `EngineError` if it cannot be read."""
    try:
        with Path(path).open("rb") as file:
            return file.read(FILE_BYTES_MAX + 1)
    except OSError as exc:
        raise EngineError(f"Error loading ACLs, opening file '{path}': {exc.strerror}") from exc


def write(path: Path, text: bytes) -> None:
    """Replace the file, preserving its permissions."""
    try:
        mode = path.stat().st_mode & 0o777
    except FileNotFoundError:
        mode = 0o600
    replace_file(path, text, mode=mode)
