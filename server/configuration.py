"""Reads redis-server's configuration: settings, and lines that are no settings."""

import errno
import logging
import os
import re
from collections.abc import Callable
from pathlib import Path

from pycluster.node._engine import command_names, read_setting
from pycluster.node.setting_facts import facts_by_name
from pycluster.node.setting_units import to_engine_units
from pycluster.runtime.bind import PORT_MAX
from pycluster.runtime.redis_conf import ADDING_UP, SEVERAL_VALUES, Directive, decode, parse
from pycluster.runtime.secret_settings import SecretFileError, from_file
from pycluster.runtime.user_lines import USERS, add_user, each_line, user_line, user_name
from pycluster.server.redis_values import nearest

log = logging.getLogger(__name__)

INCLUDES_DEPTH_MAX = 16

# Characters that Python makes from bytes that are not UTF-8.
_NO_TEXT = re.compile("[\udc80-\udcff]")


class UnreadableFileError(Exception):
    """A configuration file cannot be read; the text is redis-server's message."""

    def __init__(self, path: Path, cause: OSError) -> None:
        super().__init__(f"Fatal error, can't open config file '{path}': {cause.strerror}")


class Configuration:
    """All lines together.

    Attributes:
        directory: Where the server runs; paths in the lines after ``dir`` are relative to it.
        settings: Values by the settings' current names, as CONFIG SET takes them.
        included: The settings that come from included files.
        primary: Host and port of the primary to follow; None if there is none.
        memcached_port: Where memcached's clients come; 0: there is no such port.
        renamed: New names of commands, by their old ones in lower case; an empty one disables the command.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.settings: dict[str, str] = {}
        self.included: dict[str, str] = {}
        self.primary: tuple[str, int] | None = None
        self.memcached_port = 0
        self.renamed: dict[str, str] = {}

    def read(self, text: str, *, file: str = "", depth: int = 0) -> None:
        """Follow the lines of a file.

        Args:
            text: The file's contents.
            file: Its name in errors; empty if it needs none.
            depth: How many files include this one.
        Raises:
            ConfigFileError: a line is wrong.
            UnreadableFileError: an included file cannot be read.
        """
        for each in parse(text, file=file):
            if each.name == "include" and len(each.values) == 1:
                self._include(each, depth)
            else:
                self.follow(each)

    def follow(self, line: Directive) -> None:
        """Follow one line that includes nothing; raises ConfigFileError."""
        if _NO_TEXT.search(line.line):
            log.warning("configuration line %d is not in UTF-8: its bytes count as they are", line.number)
        if follow := _OTHERS.get(line.name):
            follow(self, line)
        else:
            self._set(line)

    def shown(self) -> dict[str, str]:
        """The settings as CONFIG GET shows them."""
        primary = {"replicaof": f"{self.primary[0]} {self.primary[1]}"} if self.primary else {}
        return self.settings | primary

    def _include(self, line: Directive, depth: int) -> None:
        if depth == INCLUDES_DEPTH_MAX:
            raise line.error(f"more than {INCLUDES_DEPTH_MAX} files include each other")
        for path in _files(self.directory, line.values[0]):
            try:
                text = decode(path.read_bytes(), file=path.name)
            except OSError as exc:
                raise UnreadableFileError(path, exc) from exc
            self.read(text, file=path.name, depth=depth + 1)

    def _set(self, line: Directive) -> None:
        facts = facts_by_name().get(line.name)
        if facts is None and len(line.values) == 1 and (found := self._from_file(line)):
            # Treated like an included file: CONFIG REWRITE leaves the setting there.
            line = Directive(line.number, line.line, found[0], (found[1],), file=line.values[0])
            facts = facts_by_name()[line.name]
        if facts is None:
            raise line.error("Bad directive or wrong number of arguments")
        name, given = facts["name"], " ".join(line.values)
        value = nearest(name, given)
        if value != given:
            log.warning(
                "configuration line %d: only Redis 8 has this value of %s, in whose place is %r",
                line.number,
                line.name,
                value,
            )
        elif len(line.values) != 1 and line.name not in SEVERAL_VALUES:
            raise line.error("wrong number of arguments")
        before = self.settings.get(name) if name in ADDING_UP else ""
        try:
            # In the engine's form, so that nobody else has to know all ways to write `loglevel WARNING`.
            value = read_setting(name, to_engine_units(name, value))
            if before and value:
                value = read_setting(name, f"{before} {value}")
            self.settings[name] = value
            if line.file:
                self.included[name] = value
        except ValueError as exc:
            raise line.error(str(exc)) from exc

    def _from_file(self, line: Directive) -> tuple[str, str] | None:
        try:
            return from_file(line.name, str(self.directory / line.values[0]))
        except SecretFileError as exc:
            raise line.error(str(exc)) from exc

    def _change_directory(self, line: Directive) -> None:
        directory = self.directory / _only_value(line)
        if not directory.is_dir():
            raise line.error(os.strerror(errno.ENOTDIR if directory.exists() else errno.ENOENT))
        self.directory = directory

    def _follow(self, line: Directive) -> None:
        if len(line.values) != 2:
            raise line.error("wrong number of arguments")
        host, port = line.values
        if (host.lower(), port.lower()) == ("no", "one"):
            self.primary = None
        elif port.isdecimal() and 0 < int(port) <= PORT_MAX:
            self.primary = host, int(port)
        else:
            raise line.error("Invalid master port")

    def _open_to_memcached(self, line: Directive) -> None:
        port = _only_value(line)
        if not port.isdecimal() or int(port) > PORT_MAX:
            raise line.error(f"argument must be between 0 and {PORT_MAX} inclusive")
        self.memcached_port = int(port)

    def _rename(self, line: Directive) -> None:
        if len(line.values) != 2:
            raise line.error("Bad directive or wrong number of arguments")
        old, new = (name.lower() for name in line.values)
        commands = {self.renamed.get(name, name).lower(): name for name in command_names()}
        if not old or old not in commands:
            raise line.error("No such command in rename-command")
        if new and new in commands:
            raise line.error("Target command name already exists")
        self.renamed[commands[old]] = line.values[1]

    def _add_user(self, line: Directive) -> None:
        if not line.values:
            raise line.error("Bad directive or wrong number of arguments")
        new, before = user_line(line.values), self.settings.get(USERS, "")
        if user_name(new) in map(user_name, each_line(before)):
            name = user_name(new)
            raise line.error(
                f"Error in user declaration '{name}': Duplicate user found. A user can only be defined "
                "once in config files"
            )
        try:
            read_setting(USERS, new)
        except ValueError as exc:
            raise line.error(str(exc)) from exc
        self.settings[USERS] = add_user(before, new)

    def _ignore(self, line: Directive) -> None:
        _only_value(line)

    def _pass_over(self, line: Directive) -> None:
        _only_value(line)
        log.warning(
            "configuration line %d: only Redis 8 has %s, which changes nothing here", line.number, line.name
        )

    def _refuse_module(self, line: Directive) -> None:
        raise line.error("modules are not supported here")

    def _refuse_sentinel(self, line: Directive) -> None:
        raise line.error("sentinel directive while not in sentinel mode")


_ONLY_IN_REDIS = (
    "aof-load-corrupt-tail-max-size",
    "array-slice-size",
    "array-sparse-kmax",
    "array-sparse-kmin",
    "cluster-compatibility-sample-ratio",
    "cluster-slot-migration-handoff-max-lag-bytes",
    "cluster-slot-migration-write-pause-timeout",
    "key-memory-histograms",
    "lookahead",
    "replica-full-sync-buffer-limit",
    "slowlog-entry-max-argc",
    "slowlog-entry-max-string-len",
    "vset-force-single-threaded-execution",
)
"""Settings that only Redis 8.8 has in its configuration files, and Valkey has not."""

_OTHERS: dict[str, Callable[[Configuration, Directive], None]] = {
    "dir": Configuration._change_directory,
    "list-max-ziplist-entries": Configuration._ignore,
    "list-max-ziplist-value": Configuration._ignore,
    "loadmodule": Configuration._refuse_module,
    "lua-replicate-commands": Configuration._ignore,
    "memcached-port": Configuration._open_to_memcached,
    "rename-command": Configuration._rename,
    "replicaof": Configuration._follow,
    "sentinel": Configuration._refuse_sentinel,
    "slaveof": Configuration._follow,
    "user": Configuration._add_user,
} | dict.fromkeys(_ONLY_IN_REDIS, Configuration._pass_over)
"""Lines that are not settings of the engine; Redis ignores the same ones, though earlier versions followed
them."""


def _only_value(line: Directive) -> str:
    if len(line.values) != 1:
        raise line.error("wrong number of arguments")
    return line.values[0]


def _files(directory: Path, pattern: str) -> list[Path]:
    """The files that ``include`` means: all that match the pattern, or else the one of that name."""
    if not any(character in pattern for character in "*?["):
        return [directory / pattern]
    base = Path("/") if pattern.startswith("/") else directory
    return sorted(base.glob(pattern.lstrip("/")))
