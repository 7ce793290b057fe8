"""`pycluster systemd`: prints a systemd unit."""

import getpass
import os
import re
import sys
import unicodedata
from pathlib import Path

import click

from pycluster.cli.main import load_command
from pycluster.cli.options.parser import parse_options, split_options
from pycluster.runtime.redis_conf import quote
from pycluster.runtime.setting_scopes import PASSWORD_SETTINGS
from pycluster.runtime.user_lines import USERS
from pycluster.supervisor.errors import InputError

# The long-running commands and their service types. `notify` is for commands that signal readiness.
SERVICE_TYPES = {"up": "notify", "node": "notify", "witness": "exec"}

UNIT_TEMPLATE = """\
[Unit]
Description={description}
Wants=network-online.target
After=network-online.target
RequiresMountsFor={mounts}
StartLimitIntervalSec=0

[Service]
Type={type}
User={user}
WorkingDirectory={folder}
ExecStart={command}
# Loading data at startup and saving it at shutdown can take arbitrarily long.
TimeoutStartSec=infinity
TimeoutStopSec=infinity
# Signal only the main process, which stops its children in order. If it crashes, they keep serving, and the
# restarted main process adopts them.
KillMode=process
OOMPolicy=continue
# Retry after every failure, including status 2: a busy port or an unreachable peer may be temporary.
Restart=on-failure
RestartSec=5
LimitNOFILE=524288
NoNewPrivileges=yes

[Install]
WantedBy=multi-user.target
"""


@click.command(context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False})
@click.option(
    "--user",
    metavar="USER",
    default=getpass.getuser,
    help="User that runs the service.  [default: the current user]",
)
@click.argument("command", nargs=-1, type=click.UNPROCESSED)
def systemd(*, user: str, command: tuple[str, ...]) -> None:
    """Print a systemd unit that runs COMMAND in this directory.

    COMMAND is `up` (the default), `witness` or `node`, followed by its options. The unit starts it at boot
    and restarts it on failure. Save the output as /etc/systemd/system/pycluster.service, for example.

    \b
    Examples:
      pycluster systemd up --cache 8gb > pycluster.service
      pycluster systemd --user cache node --port 6379
    """
    name, *options = command or ("up",)
    if name not in SERVICE_TYPES:
        raise InputError(
            f"cannot generate a unit for {name!r}: COMMAND must be one of {', '.join(SERVICE_TYPES)}"
        )
    data_directory = validate_options(name, options)
    check_permanent_installation(Path(sys.prefix))
    check_no_passwords(name, options)
    program, *arguments = program_args()
    folder = _directory_value(Path.cwd())
    click.echo(
        UNIT_TEMPLATE.format(
            description=f"pycluster {name} in {folder}",
            type=SERVICE_TYPES[name],
            user=_user_value(user),
            folder=folder,
            mounts=_mounts_value(data_directory),
            command=" ".join(
                [_quote_executable(program), *map(_quote_argument, [*arguments, name, *options])]
            ),
        ),
        nl=False,
    )


def validate_options(name: str, options: list[str]) -> Path:
    """Validate the command's options without running it, and return its data directory.

    Invalid options raise the command's own errors.
    """
    command = load_command(name)
    with command.make_context(name, list(options)) as context:
        if context.params.get("detach"):
            raise InputError("remove --detach: systemd runs the service in the foreground")
        if parse_options(context.params.get("options", ())).get("daemonize", "").lower() == "yes":
            raise InputError("remove --daemonize yes: systemd runs the service in the foreground")
        dsns = (context.params.get("follow_dsn") or "", *context.params.get("follow_replicas", ()))
        if any(re.search(r"password\s*=|://[^/@]*:.*@", dsn, re.DOTALL) for dsn in dsns):
            raise InputError(
                "every user can read unit files, so put a connection string with a password into a file, and "
                "pass --follow-file FILE"
            )
        if "is_check" in context.params:
            context.params["is_check"] = True
            command.invoke(context)
        return Path(context.params["path"] or ".")


def check_permanent_installation(environment: Path) -> None:
    """Raise `InputError` if the Python environment is in a cache directory, as with `uvx` and `pipx run`."""
    # Both tools mark their caches with this file. uv also puts the file in every environment, so check only
    # the parent directories.
    if any(os.access(folder / "CACHEDIR.TAG", os.F_OK) for folder in environment.resolve().parents):
        raise InputError(
            f"the unit would run pycluster from {environment}, which is deleted when that cache is cleaned: "
            "install pycluster permanently, for example with `uv tool install`"
        )


def check_no_passwords(name: str, options: list[str]) -> None:
    """Raise `InputError` if an option contains a password, because unit files are world-readable."""
    flags = [
        word.lstrip("-")
        for each in load_command(name).params
        if getattr(each, "is_flag", False)
        for word in each.opts
    ]
    for option in split_options(options, flags=flags):
        if option.name in PASSWORD_SETTINGS and any(option.values):
            alternative = "use an unencrypted key" if name == "witness" else f"use --{option.name}-file FILE"
        elif option.name == USERS and re.search(r"(^|[\s\"'])>", " ".join(option.values)):
            alternative = "use #DIGEST instead of >PASSWORD, or --aclfile FILE"
        else:
            continue
        raise InputError(
            f"the unit would contain the password of --{option.name}, and every user can read unit "
            f"files: {alternative}"
        )


def program_args() -> list[str]:
    """Return the command line that runs this installation from any directory."""
    installed = Path(sys.executable).with_name("pycluster")
    return [str(installed)] if os.access(installed, os.X_OK) else [sys.executable, "-m", "pycluster"]


def _directory_value(path: Path) -> str:
    """Format the value of `WorkingDirectory=`, which supports no quoting. Raise `InputError` if that is
    impossible.
    """
    text = str(path)
    if not _needs_no_escaping(text):
        raise InputError(
            f"a systemd unit cannot name the directory {text!r}, which contains a control character or "
            "invalid UTF-8: run this command in another directory"
        )
    # systemd strips trailing spaces, and a trailing backslash continues the line.
    return _escape_specifiers(f"{text}/" if text.endswith((" ", "\\")) else text)


def _mounts_value(directory: Path) -> str:
    """Format the value of `RequiresMountsFor=`: the directory, and its target if it is behind a symlink."""
    words = []
    for path in (Path(os.path.normpath(directory.absolute())), directory.resolve()):
        # This setting has no escapes for control characters, so such a name is replaced by its parent.
        text = next(filter(_needs_no_escaping, map(str, (path, *path.parents))))
        escaped = _escape_specifiers(text).replace("\\", "\\\\").replace('"', '\\"')
        words.append(f'"{escaped}"')
    return " ".join(dict.fromkeys(words))


def _user_value(user: str) -> str:
    """Format the value of `User=`. Raise `InputError` if it is invalid or empty. An empty value would run the
    service as root.
    """
    if not user or user != user.strip() or user.endswith("\\") or not _needs_no_escaping(user):
        raise InputError(f"--user {user!r} is not a valid user name")
    return _escape_specifiers(user)


def _quote_executable(path: str) -> str:
    """Format the executable of `ExecStart=`, where systemd expands no variables. Raise `InputError` if
    systemd would reject it.
    """
    if not _needs_no_escaping(path) or re.search(r"[\"'\\]", path):
        raise InputError(
            f"systemd refuses to run {path!r}, which contains a quote, a backslash or a control character: "
            "install pycluster in another directory"
        )
    return _quote(path)


def _quote_argument(word: str) -> str:
    """Format an argument of `ExecStart=`."""
    return _quote(word.replace("$", "$$"))


def _needs_no_escaping(text: str) -> bool:
    """Whether ``text`` can appear in a unit without escapes."""
    return all(each.isprintable() or unicodedata.category(each) == "Zs" for each in text)


def _escape_specifiers(text: str) -> str:
    """Escape `%`, so that systemd expands no specifiers."""
    return text.replace("%", "%%")


def _quote(word: str) -> str:
    """Quote a command-line argument. systemd uses the same quoting and C escapes as redis.conf."""
    word = _escape_specifiers(word)
    return word if re.fullmatch(r"[\w@%+=:,./$-]+", word, re.ASCII) else quote(word)
