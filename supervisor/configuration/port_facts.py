"""Converts between a host's ports and their facts. No I/O.

| Fact | Value |
|---|---|
| `port N` | `redis`, `cache`, `plain`, `proxy TARGET TRANSACTIONS` or `memcached TARGET DATABASE` |
| `port N timeout` | The proxy's timeout in milliseconds |
| `port N transactions` | A cache port's option; `per-shard` if missing, as in release 0.9.0 |
| `port N setting NAME` | A per-port setting |
| `port N replica` | `yes` if each host starts a replica when it opens the port |
| `port N closures` | How often the port has been closed with its shard: see `cluster.map.closed_ports` |

A TARGET of 0 stands for all shards with slots. A port's `maxmemory` is a fact only once a command on a
running host has set it, because start commands may derive it from each host's memory.
"""

from collections.abc import Collection

import attrs

from pycluster.cluster.map.fact_names import CLOSURES_FACT
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import (
    CACHE_POLICY,
    DATABASES_COUNT,
    Facts,
    differences,
    is_redis_shard,
    received_facts,
)
from pycluster.supervisor.configuration.memory import CACHE_POLICY_DEFAULT, NOEVICTION, POLICY_SETTING
from pycluster.supervisor.configuration.ports import PER_SHARD, Port


def describe_ports(config: ClusterConfig) -> dict[str, str]:
    """Return the facts of a host's ports, its databases and its `--cache` policy."""
    facts = {CACHE_POLICY: CACHE_POLICY_DEFAULT} if config.cache else {}
    facts[DATABASES_COUNT] = config.settings.get("cluster-databases", "1")
    for each in config.open_ports:
        facts |= facts_of_port(each)
    for port in {*config.plain_ports} - config.closing_ports:
        # A policy that is implicit here must also hold on a host without `--cache`.
        never_evicts = is_redis_shard(config, port) or (config.cache and port in config.port_numbers("plain"))
        settings = {POLICY_SETTING: NOEVICTION if never_evicts else "", **config.port_settings.get(port, {})}
        limit = settings.pop("maxmemory", "")
        if setting_fact(port, "maxmemory") in received_facts(config):
            settings["maxmemory"] = limit
        facts |= {setting_fact(port, name): value for name, value in settings.items()}
    return facts


def facts_of_port(port: Port) -> dict[str, str]:
    """Return the facts that define a port."""
    name = f"port {port.number}"
    facts: dict[str, str] = {name: port.kind}
    match port.kind:
        case "proxy":
            facts[name] += f" {port.plain_port} {port.transactions}"
        case "memcached":
            facts[name] += f" {port.plain_port} {port.database}"
        case "cache":
            facts[f"{name} transactions"] = port.transactions
    if port.is_proxied:
        facts[f"{name} timeout"] = str(port.timeout_ms)
    return facts


def port_from_facts(facts: Facts, number: int) -> Port | None:
    """Return the port that `facts` define. None if it is closed, or of a kind from a later release."""
    match facts.get(f"port {number}", "").split(" "):
        case ["plain" | "redis" as kind]:
            port = Port(number, kind)
        case ["cache"]:
            transactions = facts.get(f"port {number} transactions") or PER_SHARD
            port = Port(number, "cache", splits_transactions=transactions == PER_SHARD)
        case ["proxy", target, transactions]:
            port = Port(number, "proxy", int(target), splits_transactions=transactions == PER_SHARD)
        case ["memcached", target, database]:
            port = Port(number, "memcached", int(target), int(database))
        case _:
            return None
    timeout_ms = facts.get(f"port {number} timeout")
    return attrs.evolve(port, timeout_ms=int(timeout_ms)) if timeout_ms and port.is_proxied else port


def setting_fact(port: int, setting: str) -> str:
    """Return the name of the fact that holds a per-port setting."""
    return f"port {port} setting {setting}"


def port_of(name: str) -> int:
    """Return the port that a fact is about, or 0."""
    words = name.split(" ")
    return int(words[1]) if words[0] == "port" else 0


def shard_port(facts: Facts, port: int) -> int:
    """Return the port that identifies the shard behind `port`; 0 for the shards with slots."""
    described = port_from_facts(facts, port)
    return described.plain_port if described else 0


def conflicting_ports(config: ClusterConfig, facts: Facts) -> list[int]:
    """Return the ports that have their own shard on this host, but a different target in `facts`."""
    described = (port for port in config.plain_ports if facts.get(f"port {port}"))
    return [port for port in described if _keeps_shard(config, facts, port)]


def closure_facts(cluster: Facts, ports: Collection[int]) -> dict[str, str]:
    """Return the facts that close these ports on all hosts and delete their shards."""
    counters = (CLOSURES_FACT.format(port=port) for port in ports)
    removed = differences(cluster, without_ports(cluster, ports))
    facts = {name: "" for name in removed if name != CLOSURES_FACT.format(port=port_of(name))}
    return facts | {name: str(int(cluster.get(name) or 0) + 1) for name in counters}


def closed_shards(changes: Facts) -> list[int]:
    """Return the ports whose shards these changed facts delete."""
    return sorted(port for port in {*map(port_of, changes)} if changes.get(CLOSURES_FACT.format(port=port)))


def without_ports(facts: Facts, ports: Collection[int]) -> dict[str, str]:
    """Return `facts` without those of `ports` and of the ports that serve their data."""
    return {
        name: value
        for name, value in facts.items()
        if port_of(name) not in ports and shard_port(facts, port_of(name)) not in ports
    }


def with_port_facts(config: ClusterConfig, facts: Facts) -> ClusterConfig:
    """Return `config` with the ports and databases of `facts`. It has no nodes for a new shard yet.

    A port that has nodes on this host keeps its shard, so the result never deletes data.
    """
    if (count := facts.get(DATABASES_COUNT)) and count != describe_ports(config)[DATABASES_COUNT]:
        config = config.with_settings({"cluster-databases": count})
    for port in sorted({*map(port_of, facts)} - {0}):
        definition = f"port {port}"
        if port in config.plain_ports and definition in facts and shard_port(facts, port) != port:
            if _keeps_shard(config, facts, port):
                continue
            config = config.without_shards([port])
        if described := port_from_facts(facts, port):
            config = config.with_ports([*config.ports.values(), described])
        elif facts.get(definition) == "":
            config = config.with_ports(each for each in config.ports.values() if each.number != port)
        own, prefix = describe_ports(config), setting_fact(port, "")
        own[f"{prefix}maxmemory"] = config.port_settings.get(port, {}).get("maxmemory", "")
        settings = {
            name.removeprefix(prefix): value
            for name, value in facts.items()
            if name.startswith(prefix) and value != own.get(name, "")
        }
        if settings and port in config.plain_ports:
            config = config.with_port_settings({port: settings})
    return config


def _keeps_shard(config: ClusterConfig, facts: Facts, port: int) -> bool:
    """Return whether this host must keep a port's shard although `facts` give the port none."""
    is_closed = port in config.relayed_ports and port in closed_shards(facts)
    return shard_port(facts, port) != port and not is_closed
