"""`pycluster node --cluster-enabled yes`: a single-node cluster that can join another with CLUSTER MEET."""

from collections.abc import Mapping
from pathlib import Path

from pycluster.runtime import clock
from pycluster.runtime.bind import PORT_MAX
from pycluster.runtime.files import set_private_umask
from pycluster.runtime.reporting import logs
from pycluster.supervisor.changes.checks.exposure import exposure_warnings
from pycluster.supervisor.changes.options.host_options import BUS_PORT_OFFSET, HostOptions
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.ownership import StartNeeds, switch_to_owner
from pycluster.supervisor.changes.procedure import apply_options
from pycluster.supervisor.confirmation import print_notes
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.runner.main import supervise

CLUSTER_SETTINGS = ("cluster-enabled", "cluster-port", "cluster-config-file")
"""Redis's cluster settings, which this module handles instead of the engine."""


def run_cluster_node(
    settings: Mapping[str, str], *, bind: str, port: int, path: Path, log_format: logs.LogFormat
) -> None:
    """Run a node without slots, and a bus for it, until SIGTERM or Ctrl-C.

    The files are stored in `path/cluster-PORT`.

    Raises:
        InputError: the port is in use, or a setting is invalid.
        SupervisorError: the node failed to start, or to save its data at shutdown.
    """
    bus_port = int(settings.get("cluster-port", "0")) or port + BUS_PORT_OFFSET
    if not 0 < port < bus_port <= PORT_MAX:
        raise InputError(
            f"cannot use bus port {bus_port} for a cluster node on port {port}: set a higher, valid "
            "port with --cluster-port"
        )
    directory = ClusterDirectory(path / f"cluster-{port}")
    up_options = UpOptions(
        nodes=1,
        replicas=0,
        port=port,
        bind=bind,
        log_format=log_format,
        settings={name: value for name, value in settings.items() if name not in CLUSTER_SETTINGS},
        hosts=HostOptions(bus_port=bus_port, takes_guests=True),
        has_slots=False,
    )
    set_private_umask()
    print_notes(switch_to_owner(directory, StartNeeds(settings=settings, ports=up_options.opened_ports)))
    started_ms = clock.monotonic_ms()
    try:
        _plan, claimed = apply_options(directory, up_options, allow_running=False)
    except InputError as exc:
        raise InputError(str(exc).replace("--bus-port", "--cluster-port")) from exc
    assert claimed is not None, "without allow_running, the claim either succeeds or raises"
    print_notes(exposure_warnings(directory, claimed.config))
    supervise(claimed, directory.path, started_ms=started_ms)
