"""Step 1 of `up`: reads the files and queries the nodes that a plan depends on. Changes nothing."""

from collections import Counter
from collections.abc import Collection
from itertools import islice

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.runtime.bind import PORT_MAX, main_host
from pycluster.supervisor.changes.checks.eviction_policies import query_policies
from pycluster.supervisor.changes.checks.ports import bind_errno
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.changes.options.auto_nodes import with_auto_nodes
from pycluster.supervisor.changes.options.host_options import retained_address
from pycluster.supervisor.changes.options.port_requests import PORTS_MAX
from pycluster.supervisor.changes.options.up_options import (
    NODES_DEFAULT,
    PORT_DEFAULT,
    REPLICAS_DEFAULT,
    UpOptions,
)
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.supplies import Supplies
from pycluster.supervisor.configuration.users import find_default_user_line
from pycluster.supervisor.diagnostics.cluster_settings import query_settings
from pycluster.supervisor.directory.bus_state import load_persistent_state
from pycluster.supervisor.directory.duties import BACKUPS, FOLLOWER
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.member_names import member_display_name
from pycluster.supervisor.directory.migrations.save_without_aof import migrate_host
from pycluster.supervisor.directory.start_file import load_last_start
from pycluster.supervisor.duties.backup_schedule import Schedule
from pycluster.supervisor.duties.follower_settings import FollowerSettings
from pycluster.supervisor.errors import SupervisorError, file_error
from pycluster.supervisor.hints import BIND_DEFAULT


def observe(directory: ClusterDirectory, options: UpOptions, *, is_running: bool) -> Observation:
    """Collect the planner's input. Blocks, and raises `SupervisorError`."""
    config = directory.load_config()
    if config is None:
        return _observe_new_host(directory, options)
    bind = options.bind or config.bind
    highest = max((plan.port for plan in config.nodes), default=config.port)
    shards_count = len({*options.opened_shard_ports} - {*config.plain_ports})
    supplies = Supplies(
        free_ports=_free_ports(bind, highest, shards_count * (1 + config.replicas)),
        address=retained_address(config, bind),
    )
    record = load_last_start(directory, config)
    if not is_running:
        config, record = migrate_host(config, record)
    seen = Observation(path=directory.path, supplies=supplies, config=config, is_running=is_running)
    seen = attrs.evolve(seen, last_start=record, default_user=find_default_user_line(config.given))
    schedule, follower, unreadable = read_duties(directory)
    seen = attrs.evolve(seen, schedule=schedule, follower=follower, unreadable=unreadable)
    try:
        state = load_persistent_state(directory)
    except SupervisorError:
        needs_map = config.bus_port or config.common or options.placement != UpOptions().placement
        if is_running and needs_map and options != UpOptions():
            raise
        # The start of the bus reports an unreadable state file, or rebuilds it.
        return seen
    seen = attrs.evolve(seen, cluster_map=state.committed_map, host_id=state.host_id)
    if not is_running:
        return seen
    config = config.with_cluster_wide_settings(state.committed_map.settings)
    changed = [name for name, value in options.settings.items() if config.settings.get(name) != value]
    primaries = {
        port: each for port, each in seen.remote_primaries.items() if port in options.opened_shard_ports
    }
    return attrs.evolve(
        seen,
        config=config,
        host_settings=_settings_differing_by_host(config, state.committed_map, changed),
        remote_policies=query_policies(config, primaries),
    )


def _observe_new_host(directory: ClusterDirectory, options: UpOptions) -> Observation:
    """Like `observe`, for a directory without a cluster."""
    bind, port = options.bind or BIND_DEFAULT, options.port or PORT_DEFAULT
    joiner = options.hosts.contact_cluster(
        main_host(bind), port, options.settings, makes_certificate=options.makes_certificates
    )
    count = with_auto_nodes(options, joiner).nodes
    port_nodes_count = len(options.opened_shard_ports) * (1 + (options.replicas or REPLICAS_DEFAULT))
    supplies = Supplies(free_ports=_free_ports(bind, port + (count or NODES_DEFAULT) - 1, port_nodes_count))
    seen = Observation(path=directory.path, supplies=supplies, joiner=joiner, nodes_count=count)
    if joiner is None:
        return seen
    return attrs.evolve(seen, cluster_map=joiner.cluster.cluster_map, host_id=joiner.identity.host_id)


def _free_ports(bind: str, after: int, count: int) -> set[int]:
    """Find ports for `count` nodes, and spare ones in case client ports have the same numbers."""
    free = (port for port in range(after + 1, PORT_MAX + 1) if bind_errno(bind, port) is None)
    return {*islice(free, count + PORTS_MAX)} if count else set()


def read_duties(
    directory: ClusterDirectory,
) -> tuple[Schedule, FollowerSettings | None, dict[str, SupervisorError]]:
    """Return the backup schedule, the follower's settings, and the error of each unreadable file."""
    schedule, follower, unreadable = Schedule(), None, {}
    try:
        schedule = Schedule.load(directory.path)
    except SupervisorError as exc:
        unreadable[BACKUPS] = exc
    except OSError as exc:
        unreadable[BACKUPS] = file_error("cannot read the backup schedule", exc)
    try:
        follower = FollowerSettings.load(directory)
    except SupervisorError as exc:
        unreadable[FOLLOWER] = exc
    return schedule, follower, unreadable


def _settings_differing_by_host(
    config: ClusterConfig, cluster_map: ClusterMap, names: Collection[str]
) -> set[str]:
    """Return the settings whose values differ between hosts."""
    if not names or len(cluster_map.hosts) == 1:
        return set()
    reports, _unresponsive = query_settings(config, cluster_map, sorted(names))
    hosts = {
        member_display_name(member, config): member.host_id
        for member in cluster_map.members
        if not cluster_map.shards_by_id[member.shard_id].plain_port
    }
    differing = set()
    for each in reports:
        values: dict[str, Counter[str]] = {}
        for node, host_id in hosts.items():
            values.setdefault(host_id, Counter())[each.others.get(node, each.value)] += 1
        if len({counter.most_common(1)[0][0] for counter in values.values()}) > 1:
            differing.add(each.name)
    return differing
