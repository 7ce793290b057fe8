"""`pycluster node`: runs a standalone node in the foreground, like redis-server."""

import logging
import os
import sys
from pathlib import Path

import click

from pycluster.cli.options.common import validate_bind
from pycluster.cli.options.parser import parse_options
from pycluster.cli.options.settings_command import SettingsCommand
from pycluster.runtime.bind import PORT_MAX
from pycluster.runtime.reporting import logs
from pycluster.runtime.reporting.escaping import escape_standard_streams
from pycluster.runtime.reporting.output import ignore_hangup
from pycluster.runtime.secret_settings import pop_secrets_from_env
from pycluster.runtime.setting_scopes import HOST_LINK_SETTINGS, PATH_SETTINGS
from pycluster.supervisor.configuration.open_users import (
    PROTECTED_MODE,
    exposed_users,
    external_addresses,
    open_access_warning,
    passwordless_users,
)
from pycluster.supervisor.configuration.settings import check_settings, normalize_units, snapshot_defaults
from pycluster.supervisor.errors import InputError, SupervisorError, translate_file_errors
from pycluster.supervisor.hints import BIND_DEFAULT
lazy from pycluster.cli.commands.cluster_node import run_cluster_node
lazy from pycluster.node._engine import EngineError
lazy from pycluster.node.process.listening import ListenError
lazy from pycluster.node.spec import STATUS_UNSAVED
lazy from pycluster.node.standalone.main import run_standalone
lazy from pycluster.node.standalone.spec import StandaloneSpec

log = logging.getLogger(__name__)

PORT_DEFAULT = 6379

# Process options of redis-server that this module handles instead of the engine. Only values that match our
# fixed behaviour are accepted: stay in the foreground, and notify systemd if it requests that.
_FOREGROUND_VALUES = {
    "daemonize": ("no",),
    "supervised": ("no", "auto", "systemd"),
}


@click.command(cls=SettingsCommand)
@click.option(
    "--port",
    type=click.IntRange(0, PORT_MAX),
    default=PORT_DEFAULT,
    show_default=True,
    help="Port to listen on; 0 picks a free port.",
)
@click.option(
    "--memcached-port",
    type=click.IntRange(0, PORT_MAX),
    default=0,
    help="Additional port for memcached clients.  [default: none]",
)
@click.option(
    "--bind",
    callback=validate_bind,
    default=BIND_DEFAULT,
    show_default=True,
    help="Addresses to listen on.",
)
@click.option(
    "--dir",
    "path",
    type=click.Path(path_type=Path, file_okay=False),
    help="Data directory.  [default: the current directory]",
)
@click.option(
    "--log-format", type=click.Choice(logs.LOG_FORMATS), default="text", show_default=True, help="Log format."
)
@click.option("--only-check", "is_check", is_flag=True, hidden=True)
@click.argument("options", nargs=-1, type=click.UNPROCESSED, metavar="[--NAME VALUE]...")
def node(
    *,
    port: int,
    memcached_port: int,
    bind: str,
    path: Path | None,
    log_format: logs.LogFormat,
    is_check: bool,
    options: tuple[str, ...],
) -> None:
    """Run a standalone node in the foreground, like redis-server.

    Accepts redis-server's settings as options, loads any data files in its directory, and runs until SIGTERM
    or Ctrl-C.

    With --cluster-enabled yes, the node starts as a single-node cluster without slots, and can join another
    cluster with CLUSTER MEET.

    \b
    Examples:
      pycluster node
      pycluster node --port 6380 --maxmemory 100mb --save ""
    """
    settings = normalize_units(pop_secrets_from_env() | parse_options(options))
    primary = _pop_replicaof(settings)
    level = settings.get("loglevel", "notice").lower()
    # Resolve relative paths now, because the node changes its working directory.
    for name in set(PATH_SETTINGS).difference(HOST_LINK_SETTINGS):
        if given := settings.get(name, "").strip("\"'"):
            settings[name] = str(Path(given).absolute())
    if is_check:
        _check_process_options(settings, level)
        check_settings({name: value for name, value in settings.items() if name != "cluster-enabled"})
        return
    ignore_hangup()
    if settings.get("cluster-enabled", "no").lower() == "yes":
        if memcached_port:
            raise InputError(
                "--memcached-port cannot be combined with --cluster-enabled yes; use a standalone "
                "node or `up`"
            )

        run_cluster_node(settings, bind=bind, port=port, path=path or Path(), log_format=log_format)
        return
    _check_process_options(settings, level)
    check_settings(settings)
    saves_by_default = "save" not in settings
    settings = {PROTECTED_MODE: "yes", **snapshot_defaults(settings), **settings}
    if path is not None and not path.is_dir():
        raise InputError(f"directory {path} does not exist")
    log_file = settings.get("logfile", "")
    if log_file:
        _preserve_stderr()
    with translate_file_errors(f"cannot write {log_file}"):
        logs.setup(
            "node",
            port=port,
            log_format=log_format,
            level=level,
            file=Path(log_file) if log_file else None,
            output=(2,) if sys.__stderr__ else (),
        )

    users = exposed_users(passwordless_users(settings), settings)
    if note := open_access_warning(external_addresses(bind), users, "--requirepass-file FILE"):
        log.warning("%s", note)

    spec = StandaloneSpec(
        settings=settings,
        bind=bind,
        port=port,
        tls_port=int(settings.get("tls-port", "0")),
        memcached_port=memcached_port,
        primary=primary,
        saves_by_default=saves_by_default,
    )
    os.chdir(path or Path())
    try:
        has_saved = run_standalone(spec)
    except ListenError as exc:
        raise InputError(str(exc)) from exc
    except EngineError as exc:
        raise SupervisorError(str(exc)) from exc
    if not has_saved:
        sys.exit(STATUS_UNSAVED)


def _check_process_options(settings: dict[str, str], level: str) -> None:
    """Remove the process options from `settings`. Raise `InputError` for an unsupported value."""
    if level not in logs.LEVELS:
        raise InputError(f"--loglevel must be one of {', '.join(logs.LEVELS)}, not {level!r}")
    for name, allowed in _FOREGROUND_VALUES.items():
        value = settings.pop(name, allowed[0]).lower()
        if value not in allowed:
            raise InputError(f"--{name} {value} is not supported: a node always runs in the foreground")


def _pop_replicaof(settings: dict[str, str]) -> tuple[str, int] | None:
    """Remove `--replicaof HOST PORT` from `settings` and return the address, if any. Raise `InputError` if it
    is malformed.
    """
    texts = [settings.pop(name) for name in ("replicaof", "slaveof") if name in settings]
    args = texts[-1].strip("\"'").split() if texts else []
    if not args or [word.lower() for word in args] == ["no", "one"]:
        return None
    if len(args) != 2 or not args[1].isdecimal() or not 0 < int(args[1]) <= PORT_MAX:
        raise InputError(f"invalid --replicaof {texts[-1]!r}: expected HOST PORT")
    return args[0], int(args[1])


def _preserve_stderr() -> None:
    """Duplicate standard error, so that this command's own messages still reach the user.

    Descriptor 2 is later redirected to the log file, to capture the engine's messages.
    """
    if sys.stderr is not None:
        sys.stderr = os.fdopen(os.dup(sys.stderr.fileno()), "w", buffering=1)
        escape_standard_streams()
