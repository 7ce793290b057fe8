"""Loads a redis-server configuration: engine settings, and directives such as ``include`` and ``dir``."""

import errno
import logging
import os
import re
from collections.abc import Callable
from pathlib import Path

from pycluster.cli.redis_server.redis_values import nearest_supported_value
from pycluster.node._engine import command_names, read_setting
from pycluster.node.setting_facts import facts_by_name
from pycluster.node.settings.units import to_engine_units
from pycluster.runtime.bind import PORT_MAX
from pycluster.runtime.parsing.text_files import expand_include
from pycluster.runtime.redis_conf import Directive, decode, parse
from pycluster.runtime.secret_settings import SecretFileError, read_secret_option
from pycluster.runtime.setting_scopes import CUMULATIVE_SETTINGS, MULTI_VALUE_SETTINGS
from pycluster.runtime.user_lines import USERS, add_user, each_line, user_line, user_name

log = logging.getLogger(__name__)

INCLUDES_DEPTH_MAX = 16

# The surrogates that ``surrogateescape`` produces for bytes that are not valid UTF-8.
_SURROGATE_ESCAPE_PATTERN = re.compile("[\udc80-\udcff]")


class UnreadableFileError(Exception):
    """A configuration file cannot be read. The message is the same as redis-server's."""

    def __init__(self, path: Path, cause: OSError) -> None:
        super().__init__(f"Fatal error, can't open config file '{path}': {cause.strerror}")


class Configuration:
    """The combined result of all configuration lines.

    Attributes:
        directory: The server's working directory. Paths in lines after ``dir`` are relative to it.
        settings: Values in CONFIG SET format, keyed by canonical setting name.
        included: The settings that come from included files.
        primary: The host and port to replicate from, or None.
        memcached_port: The port for memcached clients, or 0 if disabled.
        renamed: Maps original lowercase command names to new names. An empty name disables the command.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.settings: dict[str, str] = {}
        self.included: dict[str, str] = {}
        self.primary: tuple[str, int] | None = None
        self.memcached_port = 0
        self.renamed: dict[str, str] = {}

    def read(self, text: str, *, file: str = "", depth: int = 0) -> None:
        """Apply the lines of a configuration file.

        Args:
            text: The file's contents.
            file: The file name to show in errors, or "" to omit it.
            depth: The ``include`` nesting depth.

        Raises:
            ConfigFileError: a line is invalid.
            UnreadableFileError: an included file cannot be read.
        """
        for each in parse(text, file=file):
            if each.name == "include" and len(each.values) == 1:
                self._include(each, depth)
            else:
                self.apply_directive(each)

    def apply_directive(self, line: Directive) -> None:
        """Apply one directive other than ``include``. Raises ConfigFileError."""
        if _SURROGATE_ESCAPE_PATTERN.search(line.line):
            log.warning("configuration line %d is not valid UTF-8: its bytes are used unchanged", line.number)
        if apply_directive := _DIRECTIVE_HANDLERS.get(line.name):
            apply_directive(self, line)
        else:
            self._set(line)

    def as_config_get(self) -> dict[str, str]:
        """Return the settings as CONFIG GET reports them."""
        primary = {"replicaof": f"{self.primary[0]} {self.primary[1]}"} if self.primary else {}
        return self.settings | primary

    def _include(self, line: Directive, depth: int) -> None:
        if depth == INCLUDES_DEPTH_MAX:
            raise line.error(f"includes are nested more than {INCLUDES_DEPTH_MAX} levels deep")
        for path in expand_include(self.directory, line.values[0]):
            try:
                text = decode(path.read_bytes(), file=path.name)
            except OSError as exc:
                raise UnreadableFileError(path, exc) from exc
            self.read(text, file=path.name, depth=depth + 1)

    def _set(self, line: Directive) -> None:
        setting_info = facts_by_name().get(line.name)
        if setting_info is None and len(line.values) == 1 and (found := self._read_secret_file(line)):
            # Treat it like an included file, so that CONFIG REWRITE does not copy the value into the main
            # file.
            line = Directive(line.number, line.line, found[0], (found[1],), file=line.values[0])
            setting_info = facts_by_name()[line.name]
        if setting_info is None:
            raise line.error("Bad directive or wrong number of arguments")
        name, given = setting_info["name"], " ".join(line.values)
        value = nearest_supported_value(name, given)
        if value != given:
            log.warning(
                "configuration line %d: this value of %s is specific to Redis 8; using %r instead",
                line.number,
                line.name,
                value,
            )
        elif len(line.values) != 1 and line.name not in MULTI_VALUE_SETTINGS:
            raise line.error("wrong number of arguments")
        previous = self.settings.get(name) if name in CUMULATIVE_SETTINGS else ""
        try:
            # Normalize to the engine's form, so that other code need not handle variants such as
            # `loglevel WARNING`.
            value = read_setting(name, to_engine_units(name, value))
            if previous and value:
                value = read_setting(name, f"{previous} {value}")
            self.settings[name] = value
            if line.file:
                self.included[name] = value
        except ValueError as exc:
            raise line.error(str(exc)) from exc

    def _read_secret_file(self, line: Directive) -> tuple[str, str] | None:
        try:
            return read_secret_option(line.name, str(self.directory / line.values[0]))
        except SecretFileError as exc:
            raise line.error(str(exc)) from exc

    def _change_directory(self, line: Directive) -> None:
        directory = self.directory / _single_value(line)
        if not directory.is_dir():
            raise line.error(os.strerror(errno.ENOTDIR if directory.exists() else errno.ENOENT))
        self.directory = directory

    def _set_primary(self, line: Directive) -> None:
        if len(line.values) != 2:
            raise line.error("wrong number of arguments")
        host, port = line.values
        if (host.lower(), port.lower()) == ("no", "one"):
            self.primary = None
        elif port.isdecimal() and 0 < int(port) <= PORT_MAX:
            self.primary = host, int(port)
        else:
            raise line.error("Invalid master port")

    def _set_memcached_port(self, line: Directive) -> None:
        port = _single_value(line)
        if not port.isdecimal() or int(port) > PORT_MAX:
            raise line.error(f"argument must be between 0 and {PORT_MAX} inclusive")
        self.memcached_port = int(port)

    def _rename_command(self, line: Directive) -> None:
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
        new, previous = user_line(line.values), self.settings.get(USERS, "")
        if user_name(new) in map(user_name, each_line(previous)):
            name = user_name(new)
            raise line.error(
                f"Error in user declaration '{name}': Duplicate user found. A user can only be defined "
                "once in config files"
            )
        try:
            read_setting(USERS, new)
        except ValueError as exc:
            raise line.error(str(exc)) from exc
        self.settings[USERS] = add_user(previous, new)

    def _ignore(self, line: Directive) -> None:
        _single_value(line)

    def _ignore_with_warning(self, line: Directive) -> None:
        _single_value(line)
        log.warning(
            "configuration line %d: ignoring %s, which is specific to Redis 8", line.number, line.name
        )

    def _reject_module(self, line: Directive) -> None:
        raise line.error("modules are not supported")

    def _reject_sentinel(self, line: Directive) -> None:
        raise line.error("sentinel directive while not in sentinel mode")


_REDIS_ONLY_SETTINGS = (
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
"""Settings in Redis 8.8's configuration files that Valkey does not have."""

_DIRECTIVE_HANDLERS: dict[str, Callable[[Configuration, Directive], None]] = {
    "dir": Configuration._change_directory,
    "list-max-ziplist-entries": Configuration._ignore,
    "list-max-ziplist-value": Configuration._ignore,
    "loadmodule": Configuration._reject_module,
    "lua-replicate-commands": Configuration._ignore,
    "memcached-port": Configuration._set_memcached_port,
    "rename-command": Configuration._rename_command,
    "replicaof": Configuration._set_primary,
    "sentinel": Configuration._reject_sentinel,
    "slaveof": Configuration._set_primary,
    "user": Configuration._add_user,
} | dict.fromkeys(_REDIS_ONLY_SETTINGS, Configuration._ignore_with_warning)
"""Handlers for directives that are not engine settings. The directives passed to `_ignore` are obsolete, and
Redis ignores them too.
"""


def _single_value(line: Directive) -> str:
    if len(line.values) != 1:
        raise line.error("wrong number of arguments")
    return line.values[0]
