"""Converts between a host's ports and their facts. No I/O.

| Fact | Value |
|---|---|
| `port N` | `redis`, `cache`, `plain`, `proxy TARGET TRANSACTIONS` or `memcached TARGET DATABASE` |
| `port N timeout` | The proxy's timeout in milliseconds |
| `port N setting NAME` | A per-port setting |
| `port N replica` | `yes` if each host starts a replica when it opens the port |

A TARGET of 0 stands for all shards with slots. A port's `maxmemory` is a fact only once a command on a
running host has set it, because start commands may derive it from each host's memory.
"""

from collections.abc import Collection

import attrs

from pycluster.node.proxy.spec import TIMEOUT_MS_DEFAULT, ProxyPort
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import CACHE_POLICY, Facts, is_redis_shard, received_facts
from pycluster.supervisor.configuration.memcached_ports import MemcachedPort
from pycluster.supervisor.configuration.memory import CACHE_POLICY_DEFAULT, NOEVICTION, POLICY_SETTING


def describe_ports(config: ClusterConfig) -> dict[str, str]:
    """Return the facts of a host's ports and of its `--cache` policy."""
    facts = {CACHE_POLICY: CACHE_POLICY_DEFAULT} if config.cache else {}
    for port in config.open_plain_ports:
        facts[f"port {port}"] = "plain"
    for memcached in config.open_memcached_ports:
        facts[f"port {memcached.port}"] = f"memcached {memcached.plain_port} {memcached.database}"
    for proxied in config.proxy_ports:
        if proxied.port not in config.closing_ports:
            facts[f"port {proxied.port}"] = _describe_proxy_port(proxied)
            facts[f"port {proxied.port} timeout"] = str(proxied.timeout_ms)
    for port in {*config.plain_ports} - config.closing_ports:
        # A policy that is implicit here must also hold on a host without `--cache`.
        never_evicts = is_redis_shard(config, port) or (config.cache and port in config.open_plain_ports)
        settings = {POLICY_SETTING: NOEVICTION if never_evicts else "", **config.port_settings.get(port, {})}
        limit = settings.pop("maxmemory", "")
        if setting_fact(port, "maxmemory") in received_facts(config):
            settings["maxmemory"] = limit
        facts |= {setting_fact(port, name): value for name, value in settings.items()}
    return facts


def setting_fact(port: int, setting: str) -> str:
    """Return the name of the fact that holds a per-port setting."""
    return f"port {port} setting {setting}"


def port_of(name: str) -> int:
    """Return the port that a fact is about, or 0."""
    words = name.split(" ")
    return int(words[1]) if words[0] == "port" else 0


def shard_port(facts: Facts, port: int) -> int:
    """Return the port that identifies the shard behind `port`; 0 for the shards with slots."""
    match facts.get(f"port {port}", "").split(" "):
        case ["redis" | "plain"]:
            return port
        case ["proxy" | "memcached", target, *_]:
            return int(target)
    return 0


def conflicting_ports(config: ClusterConfig, facts: Facts) -> list[int]:
    """Return the ports that have their own shard on this host, but a different target in `facts`."""
    described = (port for port in config.plain_ports if facts.get(f"port {port}"))
    return [port for port in described if shard_port(facts, port) != port]


def without_ports(facts: Facts, ports: Collection[int]) -> dict[str, str]:
    """Return `facts` without those of `ports` and of the ports that serve their data."""
    return {
        name: value
        for name, value in facts.items()
        if port_of(name) not in ports and shard_port(facts, port_of(name)) not in ports
    }


def with_port_facts(config: ClusterConfig, facts: Facts) -> ClusterConfig:
    """Return `config` with the ports that `facts` describe. It has no nodes for a new shard yet.

    A port that identifies a shard keeps that shard, so the result never deletes data.
    """
    for port in sorted({*map(port_of, facts)} - {0}):
        own, definition = describe_ports(config), f"port {port}"
        if port in config.plain_ports and definition in facts and shard_port(facts, port) != port:
            continue
        names = (definition, f"{definition} timeout")
        if definition in facts and any(facts.get(name, "") != own.get(name, "") for name in names):
            config = _with_definition(config, port, facts)
            own = describe_ports(config)
        prefix = setting_fact(port, "")
        own[f"{prefix}maxmemory"] = config.port_settings.get(port, {}).get("maxmemory", "")
        settings = {
            name.removeprefix(prefix): value
            for name, value in facts.items()
            if name.startswith(prefix) and value != own.get(name, "")
        }
        if settings and port in config.plain_ports:
            config = config.with_port_settings({port: settings})
    return config


def _describe_proxy_port(port: ProxyPort) -> str:
    if port.purpose != "general":
        return port.purpose
    if port.is_memcached:
        return f"memcached 0 {port.database}"
    return f"proxy {port.plain_port} {'per-shard' if port.splits_transactions else 'atomic'}"


def _with_definition(config: ClusterConfig, port: int, facts: Facts) -> ClusterConfig:
    """Open, convert or close one port. Unknown kinds of port, from later releases, are ignored."""
    proxied = {each.port: each for each in config.proxy_ports}
    memcached = {each.port: each for each in config.memcached_ports}
    timeout_ms = int(facts.get(f"port {port} timeout") or TIMEOUT_MS_DEFAULT)
    new: ProxyPort | MemcachedPort | None
    match facts[f"port {port}"].split(" "):
        case ["" | "plain"]:
            new = None
        case ["redis"]:
            new = ProxyPort.for_redis(port)
        case ["cache"]:
            new = ProxyPort.for_cache(port)
        case ["proxy", target, transactions]:
            splits = transactions == "per-shard"
            new = ProxyPort(port=port, plain_port=int(target), splits_transactions=splits)
        case ["memcached", "0", database]:
            new = ProxyPort(port=port, is_memcached=True, database=int(database))
        case ["memcached", target, database]:
            new = MemcachedPort(port=port, plain_port=int(target), database=int(database))
        case _:
            return config
    if isinstance(new, ProxyPort):
        proxied[port] = attrs.evolve(new, timeout_ms=timeout_ms)
    else:
        proxied.pop(port, None)
    if isinstance(new, MemcachedPort):
        memcached[port] = new
    else:
        memcached.pop(port, None)
    config = attrs.evolve(config, proxy_ports=(*proxied.values(),), memcached_ports=(*memcached.values(),))
    if shard_port(facts, port) != port or port in config.plain_ports:
        return config
    return attrs.evolve(config, relayed_ports=(*config.relayed_ports, port))
