"""Which settings of a cluster a backup keeps, and which of them another one has to be given; does no I/O."""

from collections.abc import Iterable, Mapping

import attrs

from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.plan.common_change import OF_ONE_HOST
from pycluster.supervisor.plan.up_options import UpOptions
from pycluster.supervisor.settings.settings import SECRETS, STOP_WRITES
from pycluster.transfer.backup.manifest import DataSet, Manifest

_BOUND_BEGINNINGS = (*OF_ONE_HOST, "slave-announce-", "unixsocket", "socket-")
_BOUND_LAST_WORDS = frozenset(
    {"aclfile", "appenddirname", "appendfilename", "dir", "file", "logfile", "pidfile", "port"}
)
_POLICY = "maxmemory-policy"


@attrs.frozen(kw_only=True)
class Settings:
    """Settings as ``up`` takes them: of all nodes, the memory that these share, and those of plain ports.

    ``restored_ports`` get data of the backup, so its policy is theirs as well. ``staying`` are settings that
    the cluster has already, and that `up` would change along with the others unless they are named.
    """

    shared: Mapping[str, str] = attrs.field(factory=dict)
    cache: str | None = None
    by_port: Mapping[int, Mapping[str, str]] = attrs.field(factory=dict)
    restored_ports: tuple[int, ...] = ()
    staying: Mapping[str, str] = attrs.field(factory=dict)

    @property
    def names(self) -> list[str]:
        """What there is, for people."""
        own = [f"{name} of port {port}" for port, settings in self.by_port.items() for name in settings]
        return [*self.shared, *(["cache"] if self.cache else []), *own]

    def options(self) -> UpOptions:
        """The options of an ``up`` that gives these."""
        return UpOptions(
            settings={**self.staying, **self.shared}, cache=self.cache, port_settings=self.by_port
        )


def lasting_settings(config: ClusterConfig) -> dict[str, str]:
    """Settings that were given, by `up` or `config set`, and mean the same elsewhere."""
    defaulted = {*config.defaulted} - config.common.keys()
    if "save" in config.common:
        # Who asks for saves has asked for the rule for failed ones too.
        defaulted.discard(STOP_WRITES)
    return {
        name: value
        for name, value in config.settings.items()
        if name not in defaulted and name not in SECRETS and not _is_bound(name)
    }


def _is_bound(name: str) -> bool:
    """Whether a setting is about the files, addresses or certificates of one host."""
    return name.startswith(_BOUND_BEGINNINGS) or name.rpartition("-")[2] in _BOUND_LAST_WORDS


def differing_settings(config: ClusterConfig, manifest: Manifest, data: Iterable[DataSet]) -> Settings:
    """Those of a backup that the cluster lacks, or has with another value; ``data`` is what goes there."""
    by_port = {
        each.plain_port: _differing(each.settings, config.port_settings.get(each.plain_port, {}))
        for each in data
        if each.plain_port
    }
    shared = _differing(manifest.settings, config.settings)
    # A backup has both if `config set maxmemory` has overruled `--cache`.
    is_cache_wanted = manifest.cache not in ("", config.cache) and "maxmemory" not in manifest.settings
    followers = {STOP_WRITES: "save" in shared, _POLICY: is_cache_wanted}
    return Settings(
        shared=shared,
        cache=manifest.cache if is_cache_wanted else None,
        by_port={port: settings for port, settings in by_port.items() if settings},
        restored_ports=tuple(by_port),
        staying={
            name: value
            for name, value in manifest.settings.items()
            if followers.get(name) and name not in shared
        },
    )


def describe_wanted(config: ClusterConfig, settings: Settings) -> list[str]:
    """A line for each setting that would change, also along with another one."""
    options = settings.options()
    before, after = _named(config), _named(options.with_memory(config).with_settings(options.settings))
    # What all hosts have in common hides what this one is given, and would be changed too.
    after |= settings.shared
    return [
        f"{name} would be {after.get(name) or 'none'}"
        + (f", is {before[name] or 'none'}" if name in before else "")
        for name in after | before
        if before.get(name) != after.get(name)
    ]


def _named(config: ClusterConfig) -> dict[str, str]:
    ports = config.port_settings.items()
    own = {f"{name} of port {port}": value for port, settings in ports for name, value in settings.items()}
    shown = {name: value for name, value in config.settings.items() if name not in SECRETS}
    return {**shown, "cache": config.cache, **own}


def _differing(wanted: Mapping[str, str], there: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in wanted.items() if there.get(name) != value}
