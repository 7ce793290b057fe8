"""Groups the values of `up`'s options into records. Each function removes the values that it uses."""

from pathlib import Path
from typing import Any

import attrs

from pycluster.cli.options.common import settings_from_options
from pycluster.cli.options.follow import FollowOptions
from pycluster.supervisor.changes.checks.ports import parse_console_port
from pycluster.supervisor.changes.options.duty_options import BackupOptions
from pycluster.supervisor.changes.options.host_options import HostOptions, read_secret
from pycluster.supervisor.changes.options.placement_options import PlacementOptions
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.memory import parse_cache_size
from pycluster.supervisor.configuration.port_syntax import parse_ports
from pycluster.supervisor.configuration.ports import PORT_KINDS
from pycluster.supervisor.configuration.settings import normalize_units
from pycluster.supervisor.configuration.tls_settings import with_absolute_paths

_UNPARSED_OPTIONS = (
    "replicas",
    "port",
    "bind",
    "log_format",
    "metrics_port",
    "proxy_workers",
    "makes_certificates",
    "tls_names",
)
_HOST_OPTIONS = ("join", "bus_port", "announce_host", "primaries", "is_separate")


def to_up_options(values: dict[str, Any], settings: dict[str, str]) -> UpOptions:
    """Return the options of the cluster. The remaining `values` are added to `settings`.

    Raises `InputError`.
    """
    placement, console, cache = (values.pop(name) for name in ("placement", "console_port", "cache"))
    nodes = values.pop("nodes")
    options = UpOptions(
        nodes=None if nodes == "auto" else nodes,
        has_auto_nodes=nodes == "auto",
        **{name: values.pop(name) for name in _UNPARSED_OPTIONS},
    )
    ports, port_settings = parse_ports({kind: values.pop(f"{kind}_ports") for kind in PORT_KINDS})
    options = attrs.evolve(
        options,
        backups=_pop_backup_options(values),
        follow=_pop_follow_options(values),
        ports=ports,
        port_settings=port_settings,
        placement=PlacementOptions(placement, options.replicas) if placement else PlacementOptions(),
        console=None if console is None else parse_console_port(console),
        cache=None if cache is None else parse_cache_size(cache),
        hosts=HostOptions(
            secret=read_secret(values.pop("secret_file")),
            **{name: values.pop(name) for name in _HOST_OPTIONS},
        ),
    )
    settings = with_absolute_paths(normalize_units(settings | settings_from_options(values)))
    return attrs.evolve(options, settings=settings)


def _pop_backup_options(values: dict[str, Any]) -> BackupOptions | None:
    folder, every, keep = (values.pop(f"backup_{name}") for name in ("dir", "every", "keep"))
    options = BackupOptions(folder and str(Path(folder).absolute()), every, keep)
    return None if options == BackupOptions() else options


def _pop_follow_options(values: dict[str, Any]) -> FollowOptions | None:
    given = {each.name: values.pop(f"follow_{each.name}") for each in attrs.fields(FollowOptions)}
    options = FollowOptions(**given).with_file(values.pop("follow_file"))
    return None if options == FollowOptions() else options
