"""Decides what a host commits to the description, and which of the described ports it can open."""

import logging
import os

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.node.settings.layers import Source
from pycluster.runtime.redis_conf import ConfigFileError
from pycluster.supervisor.changes.checks.ports import bind_errno
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING, is_compression_on
from pycluster.supervisor.configuration.facts import CACHE_POLICY, DATABASES_COUNT, Facts, differences
from pycluster.supervisor.configuration.port_entries import PortEntry, entries_for_settings
from pycluster.supervisor.configuration.port_facts import conflicting_ports, port_of, shard_port
from pycluster.supervisor.directory.duties import duties_in
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import effective_settings, settings_at_startup

log = logging.getLogger(__name__)


def facts_to_commit(own: Facts, cluster: Facts, cluster_map: ClusterMap, host_id: str) -> dict[str, str]:
    """Return the facts that a host commits without a command, given its `own` and the `cluster`'s facts."""
    if len(cluster_map.hosts) == 1:
        # The duties of hosts that have left remain, so that `status` can report them.
        current = {name: value for name, value in cluster.items() if not name.startswith("host ")}
        facts = {**differences(current, own), **own}
    else:
        # A joining or upgraded host must not make the other hosts evict, or change their databases.
        facts = {
            name: value
            for name, value in own.items()
            if name not in (*cluster, CACHE_POLICY, DATABASES_COUNT)
        }
        # Find the closed ports that a host with an earlier release has reopened.
        reopened = {
            shard.plain_port
            for shard in cluster_map.shards
            if shard.plain_port and not cluster.get(f"port {shard.plain_port}")
        }
        facts |= {name: value for name, value in own.items() if port_of(name) in reopened}
    duties = [*duties_in(own)]
    for each in duties_in(cluster):
        has_left = each.host_id not in cluster_map.hosts_by_id
        if each.host_id == host_id or (has_left and any(duty.replaces(each) for duty in duties)):
            facts[each.fact] = ""
    facts |= {each.fact: each.subject for each in duties}
    return {name: value for name, value in facts.items() if cluster.get(name) != value}


def port_obstacles(config: ClusterConfig, facts: Facts, cluster_map: ClusterMap) -> dict[int, str]:
    """Return why this host cannot serve a port as `facts` describe it, by port. Tries to bind new ports."""
    obstacles = {port: f"it serves other data at port {port}" for port in conflicting_ports(config, facts)}
    shard_ports = {0, *(shard.plain_port for shard in cluster_map.shards)}
    for port in {*map(port_of, facts)} - {0, *config.ports}:
        if not facts.get(f"port {port}"):
            continue
        if shard_port(facts, port) not in shard_ports:
            obstacles[port] = (
                f"port {port} has no shard; repeat the `up` that opened it, or pass {port}=0 to its option"
            )
        elif (number := bind_errno(config.bind, port)) is not None:
            obstacles[port] = f"cannot listen on port {port}: {os.strerror(number)}"
    return obstacles


def compression_to_commit(directory: ClusterDirectory, config: ClusterConfig) -> dict[str, str]:
    """Return the entries that switch compression on if only this host or one of its nodes has it.

    A replica needs the setting to hold its primary's data. A host's option applies only while the map has no
    value, so an outdated start script cannot undo a change.
    """
    entries = {}
    is_local = config.resolved.source(COMPRESSION_SETTING) is Source.HOST
    if config.bus_port and is_local and is_compression_on(config.settings):
        # Commit the clients' per-port values again, or the cluster-wide value would replace them.
        at_ports = entries_for_settings(config.common, [COMPRESSION_SETTING])
        entries = {COMPRESSION_SETTING: "yes", **{name: config.common[name].value for name in at_ports}}
    for plan in config.active_nodes:
        try:
            at_startup = settings_at_startup(directory, config, plan).values
        except (ConfigFileError, OSError) as exc:
            log.debug("node %s cannot start with its overrides, and will report that: %s", plan.name, exc)
            continue
        if is_compression_on(at_startup) and not is_compression_on(effective_settings(config, plan)):
            entries[PortEntry(plan.plain_port, COMPRESSION_SETTING).name] = "yes"
    return entries
