"""Converts the port options of `up` to facts. No I/O."""

from collections.abc import Collection

import attrs

from pycluster.supervisor.changes.checks.databases import CLUSTER_DATABASES
from pycluster.supervisor.changes.options.port_requests import closed_ports
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import CACHE_POLICY, DATABASES_COUNT, Facts, differences
from pycluster.supervisor.configuration.port_facts import (
    closure_facts,
    describe_ports,
    port_from_facts,
    port_of,
    setting_fact,
)


def stated_facts(options: UpOptions, before: ClusterConfig, after: ClusterConfig) -> dict[str, str]:
    """Return the facts that `options` state explicitly. They change `before` into `after`."""
    old, new = describe_ports(before), describe_ports(after)
    ports = [
        *(each.number for each in options.ports if each.number),
        *(port_of(name) for name in old if name not in new and name == f"port {port_of(name)}"),
    ]
    timed = [
        each.number for each in options.ports if each.is_proxied and each.timeout_ms and not each.is_closed
    ]
    caches = (each for each in options.ports if each.kind == "cache" and not each.is_closed)
    names = [
        *(f"port {port}" for port in ports),
        *(f"port {port} timeout" for port in timed),
        *(f"port {each.number} transactions" for each in caches if each.splits_transactions is not None),
        *(
            setting_fact(port, name)
            for port, settings in options.port_settings.items()
            for name in settings
            if name != "maxmemory" or setting_fact(port, name) in new
        ),
    ]
    if CLUSTER_DATABASES in options.settings:
        names.append(DATABASES_COUNT)
    return {name: new.get(name, "") for name in names}


def changed_facts(options: UpOptions, before: ClusterConfig, after: ClusterConfig, cluster: Facts) -> Facts:
    """Return the facts that `up` changes on a running host, given the `cluster`'s facts."""
    new = describe_ports(after)
    stated = stated_facts(options, before, after)
    facts = {name: value for name, value in stated.items() if cluster.get(name, value) != value}
    if DATABASES_COUNT in stated and DATABASES_COUNT not in cluster:
        facts[DATABASES_COUNT] = stated[DATABASES_COUNT]
    facts |= differences(describe_ports(before), new)
    if (
        CACHE_POLICY in new
        and options.cache
        and not cluster.get(CACHE_POLICY)
        and after.cache != before.cache
    ):
        facts[CACHE_POLICY] = new[CACHE_POLICY]
    for port in {*after.plain_ports} - after.closing_ports:
        old_limit, limit = (each.port_settings.get(port, {}).get("maxmemory", "") for each in (before, after))
        if limit != old_limit:
            facts[setting_fact(port, "maxmemory")] = limit
        if port not in before.plain_ports:
            facts[f"port {port} replica"] = "yes"
    # A host can also close a port on which it has failed to listen.
    described = filter(None, (port_from_facts(cluster, port) for port in {*map(port_of, cluster)}))
    closed = closed_ports(before.with_ports([*described, *before.ports.values()]), options.ports)
    return closure_facts(cluster, [each.number for each in closed if each.has_own_shard]) | facts


def without_port_options(options: UpOptions, ports: Collection[int]) -> UpOptions:
    """Return `options` without the options that open or close `ports`. Per-port settings are kept."""
    if not ports:
        return options
    return attrs.evolve(
        options, ports=tuple(each for each in options.ports if each.number not in (0, *ports))
    )
