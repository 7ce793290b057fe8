"""Keeps passwords off the command line, or redacts them there.

Any local user can read a running process's command line, but only the process's own user can read its
environment.
"""

import contextlib
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
lazy import logging

from pycluster.runtime.parsing.text_files import TextEncodingError, decode_text
from pycluster.runtime.setting_scopes import PASSWORD_SETTINGS
from pycluster.runtime.user_lines import USERS

SECRET_ENV_VARS = {
    f"PYCLUSTER_{name.upper().replace('-', '_')}": name for name in (*PASSWORD_SETTINGS, USERS)
}
"""Maps environment variable names to the settings that they provide."""
DSN_OPTIONS = ("follow", "follow-replica")
"""The options of `up` that take a PostgreSQL connection string, which may contain a password."""
REDACTED = b"***"
CLIENT_PASSWORD_ENV_VAR = "REDISCLI_AUTH"
"""The environment variable from which redis-cli reads its password."""
SECRET_FILE_BYTES_MAX = 1 << 20

_SURROGATE_ESCAPE_PATTERN = re.compile("[\udc80-\udcff]")
_OPTION_PATTERN = re.compile(rb"--([a-z-]+)(?:[= ](.*))?", re.IGNORECASE | re.DOTALL)
# USER:PASSWORD@HOST, alone or in a URL.
_URL_CREDENTIALS = re.compile(rb"((?:^|=|://)[^:/@\s]*:(?!//)).*(@)", re.DOTALL)
# >PASSWORD in a user's ACL rules. If quoted, it may contain spaces.
_ACL_PASSWORD = re.compile(rb"""(?<!\S)(["']?[><#!])(?:(?<=["'].)(?:[^"'\\]|\\.)*|\S+)""", re.DOTALL)


class SecretFileError(Exception):
    """A password file is unreadable or invalid. The message gives the reason."""


def pop_secrets_from_env() -> dict[str, str]:
    """Return the secret settings and remove them from the environment, so that children do not inherit
    them.
    """
    return {
        name: os.environ.pop(variable) for variable, name in SECRET_ENV_VARS.items() if variable in os.environ
    }


def move_secrets_to_env(settings: Mapping[str, str]) -> tuple[dict[str, str], dict[str, str]]:
    """Return two values: a child process's environment, which contains the secret settings, and the
    non-secret settings.
    """
    environment = {name: value for name, value in os.environ.items() if name not in SECRET_ENV_VARS}
    secret = {variable: settings[name] for variable, name in SECRET_ENV_VARS.items() if name in settings}
    return environment | secret, {
        name: each for name, each in settings.items() if name not in SECRET_ENV_VARS.values()
    }


def is_secret_file_option(name: str) -> bool:
    """Return whether `name` is the ``NAME-file`` variant of a secret setting."""
    return name.endswith("-file") and name.removesuffix("-file") in PASSWORD_SETTINGS


def read_secret_option(name: str, path: str) -> tuple[str, str] | None:
    """Read a ``--NAME-file`` option and return the setting's name and value, or None for any other option.

    Raises:
        SecretFileError: the file is unreadable or empty.
    """
    return (name.removesuffix("-file"), read_password(path)) if is_secret_file_option(name) else None


def read_password(path: str | Path) -> str:
    """Return the first line of a file; raises SecretFileError."""
    text = read_secret_text(path)
    first = text.replace("\r", "\n").partition("\n")[0]
    if not first:
        raise SecretFileError(f"there is no password in the first line of {path}")
    # In BOM-less UTF-16 without ASCII characters, only the line ending contains a zero byte.
    if "\0" in text[: len(first) + 2]:
        raise SecretFileError(f"the password in {path} contains a NUL byte; save the file as UTF-8 text")
    # These are valid passwords, but more often an accident of the editor or shell.
    if first != first.strip():
        _warn(f"the password in {path} begins or ends with whitespace, which is part of the password")
    if _SURROGATE_ESCAPE_PATTERN.search(first):
        _warn(f"the password in {path} is not valid UTF-8; its bytes are used as they are")
    return first


def read_secret_text(path: str | Path) -> str:
    """Read and decode a file that holds a password or secret; raises SecretFileError."""
    try:
        with Path(path).open("rb") as file:
            data = file.read(SECRET_FILE_BYTES_MAX + 1)
        if len(data) > SECRET_FILE_BYTES_MAX:
            raise SecretFileError(
                f"cannot read {path}: a password file has at most {SECRET_FILE_BYTES_MAX} bytes"
            )
        return decode_text(data)
    except OSError as exc:
        raise SecretFileError(f"cannot read {path}: {exc.strerror}") from exc
    except TextEncodingError as exc:
        raise SecretFileError(f"cannot read {path}: {exc}") from exc


def _warn(message: str) -> None:
    logging.getLogger(__name__).warning("%s", message)


def client_password(path: str | Path | None) -> str | None:
    """Return the password for a URL without a password: from `path` if given, otherwise from REDISCLI_AUTH.

    Raises:
        SecretFileError: the file contains no valid password.
    """
    return os.environ.get(CLIENT_PASSWORD_ENV_VAR) or None if path is None else read_password(path)


def redact_command_line() -> None:
    """Remove passwords from the command line that ``ps`` shows for this process."""
    # A sandbox may block this. Password files and environment variables are always safe.
    with contextlib.suppress(OSError):
        _overwrite_argv()


def _overwrite_argv() -> None:
    args = Path("/proc/self/cmdline").read_bytes().split(b"\0")[:-1]
    redacted = list(redact_args(args))
    if redacted == args:
        return
    # Fields 48 and 49 of proc(5): the addresses of the command line in this process's memory.
    fields = Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()
    start, end = int(fields[45]), int(fields[46])
    text = b"\0".join(redacted)[: end - start - 1]
    with open("/proc/self/mem", "r+b", buffering=0) as memory:  # noqa: PTH123
        memory.seek(start)
        memory.write(text.ljust(end - start, b"\0"))


def redact_args(args: Sequence[bytes]) -> Iterator[bytes]:
    """Yield the command-line arguments with passwords redacted."""
    name, expects_value = "", False
    for arg in args:
        option = None if expects_value else _OPTION_PATTERN.fullmatch(arg)
        if option is None:
            yield _redact_value(name, arg) if name else _redact_credentials(arg)
            # Only the ``user`` setting takes multiple arguments.
            name, expects_value = (name, False) if name == USERS else ("", False)
            continue
        name = option[1].decode().lower()
        name = name if name in (*SECRET_ENV_VARS.values(), *DSN_OPTIONS) else ""
        expects_value = bool(name) and option[2] is None
        if name and option[2] is not None:
            yield arg[: option.start(2)] + _redact_value(name, option[2])
            name = name if name == USERS else ""
        else:
            yield _redact_credentials(arg)


def _redact_value(name: str, value: bytes) -> bytes:
    if name != USERS:
        return REDACTED
    if value.startswith((b">", b"<", b"#", b"!")):
        return value[:1] + REDACTED
    return _ACL_PASSWORD.sub(rb"\1" + REDACTED, value)


def _redact_credentials(arg: bytes) -> bytes:
    return _URL_CREDENTIALS.sub(rb"\1" + REDACTED + rb"\2", arg)
