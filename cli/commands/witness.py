"""`pycluster witness`: runs a voting host without nodes."""

import json
import os
import signal
import socket
import sys
from pathlib import Path
from typing import NoReturn

import attrs
import click

from pycluster.cli.options.common import YES_NO, host_options, settings_from_options, tls_options
from pycluster.runtime.bind import PORT_MAX, main_host
from pycluster.runtime.files import set_private_umask
from pycluster.runtime.reporting import logs
from pycluster.runtime.reporting.output import ignore_hangup
from pycluster.runtime.zones import ZONE_SETTING, zone_of
from pycluster.supervisor.changes.checks.ports import check_bus_port
from pycluster.supervisor.changes.joining import write_joined_state
from pycluster.supervisor.changes.options.host_options import HostOptions, read_secret, retained_address
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.ownership import StartNeeds, switch_to_owner
from pycluster.supervisor.configuration.supplies import Supplies
from pycluster.supervisor.configuration.tls_settings import check_tls, with_absolute_paths
from pycluster.supervisor.confirmation import print_notes
from pycluster.supervisor.directory.adoption import bus_startup_settings
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.own_certificate import ensure_certificate
from pycluster.supervisor.directory.records import FileLock
from pycluster.supervisor.directory.volatile_state import discard_volatile_state
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.hints import BIND_DEFAULT
from pycluster.supervisor.runner.rolling_restart.reexec import PYTHONPATH_ENV_VAR, ReexecCommand
lazy from pycluster.bus.spec import BusSpec, spec_fields_from_settings, tls_settings_of
lazy from pycluster.supervisor.changes.checks.file_system import check_file_system
lazy from pycluster.supervisor.directory.formats import pid_record

BUS_PORT_DEFAULT = 17_000


@click.command()
@click.option(
    "--bus-port",
    type=click.IntRange(1, PORT_MAX),
    help=f"Port for connections from other hosts.  [default: {BUS_PORT_DEFAULT}]",
)
@host_options
@tls_options
@click.option("--tls-key-file-pass", metavar="TEXT", help="Password of the private key.")
@click.option("--tls-cluster", type=YES_NO, help="Use TLS for connections to other hosts.  [default: yes]")
@click.option(
    "--tls-required", type=YES_NO, help="Require TLS for connections from other hosts.  [default: yes]"
)
def witness(
    *,
    join: str,
    secret_file: Path | None,
    bus_port: int | None,
    bind: str | None,
    announce_host: str | None,
    log_format: logs.LogFormat | None,
    path: Path,
    makes_certificates: bool,
    tls_names: tuple[str, ...] | None,
    **named_settings: str | None,
) -> None:
    """Run a tie-breaking voter for a two-host cluster.

    A witness stores no data. It provides the third vote that keeps a quorum when one of two hosts is lost. It
    runs in the foreground until SIGTERM or Ctrl-C.

    The first start needs --join and --secret-file, and a certificate if the other hosts use --tls-cert-file.
    Later starts use the configuration stored in the directory, updated by any options given.

    \b
    Examples:
      pycluster witness --bind 10.0.0.3 --join 10.0.0.1:17000 --secret-file secret
    """
    ignore_hangup()
    set_private_umask()
    directory = ClusterDirectory(path)
    directory.check_socket_paths()
    stored_config = directory.load_config()
    # Only the first start reads the secret file; the user may have deleted it but kept the option.
    secret = read_secret(secret_file) if stored_config is None else ""
    settings = with_absolute_paths(settings_from_options(named_settings))
    print_notes(switch_to_owner(directory, StartNeeds(settings=settings, ports=(bus_port,))))
    check_file_system(directory.path)
    up_options = HostOptions(join=join, secret=secret, bus_port=bus_port, announce_host=announce_host)
    joiner = None
    if stored_config is None:
        directory.check_empty()
        bind = bind or BIND_DEFAULT
        joiner = attrs.evolve(up_options, bus_port=bus_port or BUS_PORT_DEFAULT).contact_cluster(
            main_host(bind), 0, settings, makes_certificate=makes_certificates
        )
        if joiner is None:
            raise InputError("a new witness needs --join and --secret-file")
        config = joiner.with_certificate(joiner.host_config(bind, settings))
    elif stored_config.nodes:
        raise InputError(
            f"{directory.path} belongs to a host with nodes: choose another directory for the witness "
            "with --dir"
        )
    else:
        config = stored_config.with_settings(settings)
        if bind is not None:
            config = attrs.evolve(config, bind=bind, host=main_host(bind))
        config = up_options.applied_to(config, Supplies(address=retained_address(config, config.bind)))
    options = UpOptions(settings=settings, makes_certificates=makes_certificates, tls_names=tls_names)
    config = options.with_certificate(config).with_tls_directory(directory.path)
    config = attrs.evolve(config, log_format=log_format or config.log_format)
    has_files, has_tls_options = not config.makes_certificates, bool(settings.keys() - {ZONE_SETTING})
    print_notes(check_tls(config.settings, has_hosts=True, is_new=has_tls_options, has_files=has_files))
    directory.make_directory()
    discard_volatile_state(directory)
    lock = FileLock(directory.bus_pid_file)
    if not lock.acquire():
        raise InputError(f"another witness is already running in {directory.path}")
    check_bus_port(config)
    if joiner is None:
        up_options.direct_bus(directory.path)
    ensure_certificate(directory, config)
    if joiner is not None:
        cluster_map, config = joiner.join(config)
        write_joined_state(directory, config, cluster_map, joiner.identity.host_id)
    elif config != stored_config:
        directory.write_config(config)
    lock.write({**bus_startup_settings(config), **pid_record(directory.path)})
    # Reap children automatically: a child may exit after this process has exec'd a new version, and the new
    # version would not wait for that child.
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    spec = BusSpec(
        cluster_id=config.cluster_id,
        directory=directory.path,
        log_format=config.log_format,
        bus_port=config.bus_port,
        bus_bind=config.bind,
        bus_host=config.public_host,
        secret=config.bus_secret,
        has_supervisor=False,
        zone=zone_of(config.settings),
        tls=tls_settings_of(config.settings),
        certificate_names=config.certificate_names,
        **spec_fields_from_settings(config.settings),  # type: ignore[arg-type]
    )
    _execute_witness(spec, lock)


def _execute_witness(spec: BusSpec, lock: FileLock) -> NoReturn:
    """Exec `supervisor.witness`. The spec has the cluster secret, so it is not passed as an argument."""
    reader, writer = socket.socketpair()
    with writer:
        writer.sendall(json.dumps(attrs.asdict(spec) | {"directory": str(spec.directory)}).encode())
    descriptors = (reader.fileno(), lock.descriptor)
    for descriptor in descriptors:
        os.set_inheritable(descriptor, True)
    words = (sys.executable, "-P", "-m", "pycluster.supervisor.witness", *map(str, descriptors))
    ReexecCommand(words=words, search_path=os.environ.get(PYTHONPATH_ENV_VAR, "")).execute()
