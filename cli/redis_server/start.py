"""Starts a standalone node from redis-server's command line and configuration."""

import io
import logging
import os
import signal
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NoReturn

from pycluster.cli.redis_server.arguments import Arguments, parse_arguments
from pycluster.cli.redis_server.config_rewrite import ConfigFile
from pycluster.cli.redis_server.configuration import Configuration, UnreadableFileError
from pycluster.node._engine import REDIS_VERSION, EngineError
from pycluster.node.process.listening import ListenError
from pycluster.node.standalone.main import run_standalone
from pycluster.node.standalone.spec import StandaloneSpec
from pycluster.runtime.lifecycle import service_manager
from pycluster.runtime.redis_conf import ConfigFileError, decode, format_line
from pycluster.runtime.reporting import logs
from pycluster.runtime.reporting.escaping import escape_text
from pycluster.runtime.reporting.output import ignore_hangup
from pycluster.runtime.secret_settings import pop_secrets_from_env
lazy from pycluster.runtime.lifecycle.daemon import daemonize

log = logging.getLogger(__name__)

STATUS_FAILED = 1

# redis-server's defaults for settings that are not configured.
DEFAULTS = {
    "bind": "* -::*",
    "port": "6379",
    "protected-mode": "yes",
    "save": "3600 1 300 100 60 10000",
}
DAEMON_PID_FILE = "/var/run/redis.pid"


def start(args: Sequence[str]) -> NoReturn:
    """Run the server with these command-line arguments, then exit the process."""
    # The parent process might never read the server's output.
    ignore_hangup()
    if isinstance(sys.stdout, io.TextIOWrapper):
        # File names may contain undecodable bytes.
        sys.stdout.reconfigure(errors="backslashreplace")
    logs.setup("redis", log_format="redis", stream=sys.stdout)
    # Until the server installs its own handler, SIGINT terminates the process immediately.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    try:
        sys.exit(_run(parse_arguments(args)))
    except ConfigFileError as exc:
        _exit_with_config_error(str(exc))
    except ListenError as exc:
        prefix = "Failed opening Unix" if exc.port is None else "Could not create server TCP listening"
        log.critical("%s socket %s: bind: %s", prefix, exc.address, exc.reason)
    except (UnreadableFileError, EngineError) as exc:
        log.critical("%s", exc)
    sys.exit(STATUS_FAILED)


def _run(arguments: Arguments) -> int:
    """Run the server until it stops, and return the exit status."""
    configuration = read_configuration(arguments)
    file = None if arguments.file is None else Path(arguments.file).absolute()
    settings = {**DEFAULTS, **configuration.settings}
    port = int(settings.pop("port"))
    bind = settings.pop("bind")
    tls_port = int(settings.get("tls-port", "0"))
    listens, listens_for_tls = port > 0 and bool(bind), tls_port > 0 and bool(bind)
    memcached_port = configuration.memcached_port if bind else 0
    if not (listens or listens_for_tls or memcached_port or settings.get("unixsocket")):
        log.critical("Configured to not listen anywhere, exiting.")
        return STATUS_FAILED
    defaults = {**DEFAULTS, "dir": str(Path.cwd())}
    os.chdir(configuration.directory)
    is_daemon = settings.get("daemonize") == "yes"
    if is_daemon:
        settings.setdefault("pidfile", DAEMON_PID_FILE)
    detach = _start_logging(settings, is_daemon=is_daemon)
    logs.set_role(is_replica=configuration.primary is not None)
    listeners = {
        "tcp": listens,
        "unix": bool(settings.get("unixsocket")),
        "tls": listens_for_tls,
        "memcached": bool(memcached_port),
    }
    kinds = [kind for kind, is_enabled in listeners.items() if is_enabled]

    def on_ready() -> None:
        for kind in kinds:
            log.info("Ready to accept connections %s", kind)
        service_manager.notify_ready()

    spec = StandaloneSpec(
        settings=settings,
        bind=bind,
        port=port if listens else None,
        tls_port=tls_port if listens_for_tls else 0,
        memcached_port=memcached_port,
        primary=configuration.primary,
        saves_by_default="save" not in configuration.settings,
        exit_if_save_fails=False,
        renamed=configuration.renamed,
        config_file=str(file or ""),
        settings_file=None if file is None else ConfigFile(file, defaults, configuration),
        on_listening=detach,
        on_ready=on_ready,
    )
    return 0 if run_standalone(spec) else STATUS_FAILED


def read_configuration(arguments: Arguments) -> Configuration:
    """Read the environment, the file, stdin and the options, in that order. Later values override earlier
    ones.

    Raises:
        ConfigFileError: a line is invalid.
        UnreadableFileError: a file cannot be read.
    """
    parts = [""]
    if arguments.file is not None:
        path = Path(arguments.file).absolute()
        try:
            parts = [decode(path.read_bytes())]
        except OSError as exc:
            raise UnreadableFileError(path, exc) from exc
    if arguments.has_stdin:
        parts.append(decode(sys.stdin.buffer.read()))
    parts.append(arguments.options)
    configuration = Configuration(Path.cwd())
    secret = [format_line(name, value) for name, value in pop_secrets_from_env().items()]
    configuration.read("\n".join(secret), file="the environment")
    # Lines are numbered as if all parts were one file.
    configuration.read("\n".join(parts))
    return configuration


def _start_logging(settings: dict[str, str], *, is_daemon: bool) -> Callable[[], None]:
    """Set up logging and daemonize if requested. Return a callback to call once the server is listening."""
    log_file = settings.get("logfile", "")
    try:
        logs.setup(
            "redis",
            log_format="redis",
            level=settings.get("loglevel", "notice"),
            stream=sys.stdout,
            file=Path(log_file) if log_file else None,
        )
    except OSError as exc:
        _exit_with_config_error(f"Can't open the log file: {exc.strerror}")
    if is_daemon:
        return daemonize(Path(), Path(os.devnull))
    return lambda: None


def _exit_with_config_error(reason: str) -> NoReturn:
    print(
        f"\n*** FATAL CONFIG FILE ERROR (Redis {REDIS_VERSION}) ***\n{escape_text(reason)}", file=sys.stderr
    )
    sys.exit(STATUS_FAILED)
