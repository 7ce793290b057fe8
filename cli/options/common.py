"""Options that several commands share."""

import os
import shlex
import stat
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import click

from pycluster.runtime.bind import parse_bind
from pycluster.runtime.reporting import logs
from pycluster.runtime.zones import ZONE_CHARS_MAX, is_zone_name
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.hints import BIND_DEFAULT, DIRECTORY_DEFAULT
lazy from pycluster.runtime.own_certificate import is_certifiable
lazy from pycluster.supervisor.changes.checks.machine import owner_of
lazy from pycluster.supervisor.directory.layout import ClusterDirectory

YES_NO = click.Choice(["yes", "no"])


class ClusterPath(click.Path):
    """The parameter type of `--dir`: a cluster directory, which only its owner can access."""

    def __init__(self) -> None:
        super().__init__(path_type=Path, file_okay=False, readable=False)

    def convert(
        self, value: str | os.PathLike[str], param: click.Parameter | None, ctx: click.Context | None
    ) -> str | bytes | os.PathLike[str]:
        """Convert to a path. Raise `InputError` if the current user cannot read the directory."""
        path = Path(value)
        try:
            files = (path, ClusterDirectory(path).config_file)
            is_denied = any(each.exists() and not _can_read(each) for each in files)
        except OSError:
            # The parent directory is not readable.
            is_denied = True
        if is_denied:
            raise InputError(_access_denied_message(path.absolute()))
        return super().convert(value, param, ctx)


def _can_read(path: Path) -> bool:
    return os.access(path, os.R_OK | (os.X_OK if path.is_dir() else 0), effective_ids=True)


def _access_denied_message(path: Path) -> str:
    try:
        name = owner_of(path)
        creator = owner_of(path / "cluster.json") if _can_read(path) else name
        if creator != name or (_can_read(path) and path.stat().st_mode & stat.S_IWGRP):
            command = shlex.join(["sudo", "chown", "-R", str(os.geteuid()), str(path)])
            return (
                f"cannot access the cluster in {path}, whose files belong to {creator}: run this command as "
                f"{creator}, or stop the cluster and run `{command}`"
            )
    except OSError as exc:
        return f"cannot use {path}: {exc.strerror}"
    return (
        f"cannot access {path}, which belongs to {name}: run this command as {name}, or choose another "
        "directory with --dir"
    )


def directory_option[F: Callable[..., Any]](command: F) -> F:
    """Add `--dir`, which selects one of the clusters on this host."""
    return click.option(
        "--dir",
        "path",
        type=ClusterPath(),
        default=DIRECTORY_DEFAULT,
        help=f"Cluster directory.  [default: ./{DIRECTORY_DEFAULT}]",
    )(command)


def password_file_option[F: Callable[..., Any]](purpose: str) -> Callable[[F], F]:
    """Return `--password-file`, for `client_password`. `purpose` names the password in the help."""
    text = f"Read {purpose} from this file.  [default: $REDISCLI_AUTH]"
    return click.option("--password-file", type=click.Path(dir_okay=False), help=text)


def settings_from_options(named: Mapping[str, object]) -> dict[str, str]:
    """Convert the click parameters that stand for Redis settings to settings, without the omitted ones.

    Running nodes apply settings one at a time, so the result keeps the order of the declarations.
    """
    names = (each.name or "" for each in click.get_current_context().command.params)
    return {name.replace("_", "-"): str(named[name]) for name in names if named.get(name) is not None}


def tls_options[F: Callable[..., Any]](command: F) -> F:
    """Add the TLS options."""
    command = click.option(
        "--tls-name",
        "tls_names",
        metavar="NAME",
        multiple=True,
        callback=_validate_tls_names,
        help="With --tls: an additional host name or address for the certificate. May be repeated.",
    )(command)
    command = click.option(
        "--tls",
        "makes_certificates",
        is_flag=True,
        help="Enable TLS with automatically generated certificates.",
    )(command)
    for name, text in (
        ("--tls-ca-cert-file", "CA certificate for verifying clients and other hosts."),
        ("--tls-key-file", "Private key of the certificate."),
        ("--tls-cert-file", "TLS certificate of this host."),
    ):
        command = click.option(name, metavar="FILE", help=text)(command)
    return command


def _validate_tls_names(
    _ctx: click.Context, _option: click.Parameter, values: tuple[str, ...]
) -> tuple[str, ...] | None:
    """Validate the `--tls-name` values; None if there are none. An empty value clears the stored names and is
    dropped.
    """
    if not values:
        return None
    for value in values:
        if value and not is_certifiable(value):
            raise click.BadParameter(f"{value!r} is not a valid host name or IP address")
    return tuple(value for value in values if value)


def host_options[F: Callable[..., Any]](command: F) -> F:
    """Add the options for joining a cluster, and the host's addresses, zone, directory and log format."""
    options = (
        click.option(
            "--join",
            metavar="HOST:BUSPORT",
            default="",
            help="Join an existing cluster through one of its hosts. On a host that has already joined, "
            "find the other hosts after their addresses have changed.",
        ),
        click.option(
            "--secret-file",
            type=click.Path(path_type=Path, dir_okay=False),
            help="File with the cluster secret: a copy of `secret` from the directory of a host "
            "that has a bus port.",
        ),
        click.option(
            "--announce-host",
            metavar="HOST",
            help="Address that this host advertises, if different from --bind.",
        ),
        click.option(
            "--zone",
            "availability_zone",
            metavar="NAME",
            callback=_validate_zone,
            help="Availability zone of this host. Voters and acknowledged writes are spread over the zones.",
        ),
        click.option(
            "--bind",
            metavar="ADDRESS...",
            callback=validate_bind,
            help=f"Addresses to listen on.  [default: {BIND_DEFAULT}]",
        ),
        directory_option,
        click.option(
            "--log-format", type=click.Choice(logs.LOG_FORMATS), help="Log format.  [default: text]"
        ),
    )
    for option in reversed(options):
        command = option(command)
    return command


def _validate_zone(_ctx: click.Context, _option: click.Parameter, value: str | None) -> str | None:
    if value is not None and not is_zone_name(value):
        raise click.BadParameter(f"a zone's name has at most {ZONE_CHARS_MAX} printable characters")
    return value


def validate_bind(_ctx: click.Context, _option: click.Parameter, value: str | None) -> str | None:
    """Validate `--bind`, which holds one or more addresses as in redis.conf, and normalize its whitespace."""
    if value is None or not value.strip():
        return None if value is None else BIND_DEFAULT
    try:
        parse_bind(value)
    except ValueError as exc:
        raise click.BadParameter(f"{value!r}: {exc}") from exc
    return " ".join(value.split())
