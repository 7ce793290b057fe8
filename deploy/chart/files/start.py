"""The container's entry point: start this pod's host of the cluster.

A pod whose volume holds cluster state resumes from that state. Among pods with empty volumes, pod 0
bootstraps the cluster and the others join. Pod 0 bootstraps only once a majority of the pods report empty
volumes: if its own volume was lost, the other pods hold the data and may be slower to start.
"""

import hashlib
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from api_server import ApiError, request

PLAIN_PORT, PROXY_PORT, BUS_PORT = 6379, 6380, 17000
CACHE_PORT, MEMCACHED_PORT = 16380, 16381
"""These differ from the Services' ports, which `proxy` and `extraConfig` may already use in the pod."""
EMPTY_VOLUME_SIGNAL_PORT = 17001
"""A pod listens on this port to signal that its volume is empty."""
CONFIG_FILES = ("pycluster.conf", "users.json", "acl.conf")
CONNECT_TIMEOUT_S = 1.0
POLL_INTERVAL_S = 0.5
NODE_OVERHEAD_MIB, HOST_OVERHEAD_MIB = 20, 128
"""The memory outside `maxmemory` of each node, and of the pod's other processes and the shared pages."""
SMALL_POD_NODE_OVERHEAD_MIB = 45
"""The overhead of each node in the budget of a very small pod."""
UNUSED_NODE_MIB, DATA_MIB_MIN = 20, 16
"""The `maxmemory` of an unused cluster node, and the smallest usable `maxmemory`."""


def main() -> None:
    """Build the `pycluster up` command line and exec it."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    config, directory = Path(os.environ["CONFIG"]), Path(os.environ["DIRECTORY"])
    args = ["pycluster", "up", "--dir", str(directory), "--announce-host", os.environ["POD_HOST"]]
    # Volumes created by the manifest that predates the chart use another directory name.
    if (older := directory.with_name("pycluster")).exists() and not directory.exists():
        directory.symlink_to(older.name)
    cluster_file = directory / "cluster.json"
    # With automatic placement, this is the number of replicas of each shard.
    replicas = os.environ.get("REPLICAS_PER_SHARD")
    if replicas:
        args += ["--placement", "auto", "--replicas", replicas]
        set_aside_if_removed(directory)
    args += config_options(config, has_cluster=cluster_file.exists())
    args += proxy_options(cluster_file)
    if zone := os.environ.get("ZONE") or node_zone(has_cluster=cluster_file.exists()):
        args += ["--zone", zone]
    if cluster_file.exists():
        nodes = json.loads(cluster_file.read_text())["nodes"]
        has_port = any(node.get("plain_port") == PLAIN_PORT for node in nodes)
        # With automatic placement, a pod may have to start a replica of the port later.
        shared_options, plain_port = memory_options(
            len(nodes) + bool(replicas and not has_port), redis_port_timeout(cluster_file)
        )
        args += [*shared_options, *(plain_port if has_port or replicas else [])]
    else:
        shards = int(os.environ["SHARDS"])
        shards += -shards % (int(replicas or 0) + 1)
        shared_options, plain_port = memory_options(shards + 1, redis_port_timeout(cluster_file))
        args += [*shared_options, "--secret-file", os.environ["SECRET_FILE"]]
        if member := wait_for_member(int((config / "replicas").read_text())):
            # The values set the memory limit of every pod, so a lower one is intended.
            args += ["--join", f"{member}:{BUS_PORT}", "--yes"]
        else:
            args += ["--nodes", str(shards), *([] if replicas else ["--replicas", "0"]), *plain_port]
    # The exec removes the handler, so PID 1 would lose a SIGTERM.
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    os.execvp(args[0], args)


def set_aside_if_removed(directory: Path) -> None:
    """Rename the directory of a host that a scale-down has removed, so that this pod joins as a new host."""
    if not (directory / "cluster.json").exists():
        return
    command = ["pycluster", "status", "--json", "--dir", str(directory)]
    # The exit status is 1, because the host is not running.
    report = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False).stdout
    if json.loads(report or "{}").get("placement", {}).get("has_left"):
        removed = directory.with_name("removed-host")
        if removed.exists():
            shutil.rmtree(removed)
        directory.resolve().rename(removed)
        directory.unlink(missing_ok=True)
        print(f"this host had left the cluster; its files are now in {removed}", flush=True)


def node_zone(*, has_cluster: bool) -> str:
    """Return the zone of this pod's Kubernetes node; empty if it has none or `rbac.readNodeZone` is off."""
    if not (name := os.environ.get("ZONE_NODE_NAME")):
        return ""
    try:
        node = request("GET", f"/api/v1/nodes/{name}") or {}
    except ApiError as exc:
        if not has_cluster:
            sys.exit(f"rbac.readNodeZone: {exc}")
        print(f"rbac.readNodeZone: {exc}: starting with the stored zone", flush=True)
        return ""
    return str(node.get("metadata", {}).get("labels", {}).get("topology.kubernetes.io/zone", ""))


def config_options(config: Path, *, has_cluster: bool) -> list[str]:
    """Return the `--config` options for the settings and the users.

    An upgrade can move files from the ConfigMap to a Secret, and a pod mounts that Secret only after the pod
    is replaced. If the container restarts before that, the pod uses the settings and users that are stored on
    its volume.
    """
    missing = [name for name in CONFIG_FILES if not (config / name).exists()]
    if missing:
        problem = f"an upgrade has moved {', '.join(missing)} to a Secret that this pod does not mount"
        if not has_cluster:
            sys.exit(f"{problem}: delete the pod")
        print(f"{problem}: starting with the stored configuration", flush=True)
        return []
    users = Path(os.environ["TMPDIR"]) / "users.conf"
    users.write_text("\n".join(user_lines(config)) + "\n")
    return ["--config", str(config / "pycluster.conf"), "--config", str(users)]


def proxied_ports(cluster_file: Path) -> set[int]:
    """Return the ports that the proxy served when this volume's host last ran."""
    stored = json.loads(cluster_file.read_text()) if cluster_file.exists() else {}
    return {each["port"] for each in stored.get("proxy_ports", ())}


def redis_port_timeout(cluster_file: Path) -> str:
    """Return the timeout of the Redis port, or "" if the standalone port is a plain port."""
    has_plain_port = cluster_file.exists() and PLAIN_PORT not in proxied_ports(cluster_file)
    if has_plain_port and os.environ.get("KEEPS_PORT_KIND") == "true":
        return ""
    return os.environ.get("REDIS_PORT_TIMEOUT", "")


def proxy_options(cluster_file: Path) -> list[str]:
    """Return the options that open the enabled cache, memcached and proxy ports, and that close the disabled
    ones if an earlier start has opened them.
    """
    open_ports = proxied_ports(cluster_file)
    cache, memcached = (os.environ.get(f"{name}_PORT_TIMEOUT") for name in ("CACHE", "MEMCACHED"))
    workers = os.environ.get("PROXY_WORKERS")
    options = ["--proxy-workers", workers] if workers else []
    for option, port, value in (
        ("--cache-port", CACHE_PORT, cache and f"{CACHE_PORT},timeout={cache}"),
        ("--memcached-port", MEMCACHED_PORT, memcached and f"{MEMCACHED_PORT}=cluster,timeout={memcached}"),
        ("--proxy-port", PROXY_PORT, os.environ.get("PROXY_PORT")),
    ):
        if value or port in open_ports:
            options += [option, value or f"{port}=0"]
    return options


def user_lines(config: Path) -> Iterator[str]:
    """Yield a `user` configuration line for each user, with the passwords as SHA-256 hashes."""
    for user in json.loads((config / "users.json").read_text()):
        login = "nopass"
        if key := user["key"]:
            try:
                password = (Path(os.environ["USERS"]) / key).read_bytes().rstrip(b"\n")
            except FileNotFoundError:
                sys.exit(f"auth.aclUsers.{user['name']}: the password Secret has no key {key}")
            login = f"#{hashlib.sha256(password).hexdigest()}"
            path = Path(os.environ["USERS"]) / f"{key}.additional"
            if path.exists() and (additional := path.read_bytes().rstrip(b"\n")):
                login += f" #{hashlib.sha256(additional).hexdigest()}"
        yield f"user {user['name']} on {login} {user['permissions']}"
    yield from filter(None, (config / "acl.conf").read_text().split("\n"))


def memory_options(nodes: int, timeout: str) -> tuple[list[str], list[str]]:
    """Return the memory options for all nodes of this pod, and the option for the standalone port.

    That port is a Redis port if it has a `timeout`.
    """
    cluster_enabled = os.environ["CLUSTER_ENABLED"] == "true"
    policy, maxmemory = os.environ["MAXMEMORY_POLICY"], os.environ["MAXMEMORY"]
    shards_policy = os.environ.get("SHARDS_POLICY") or policy
    if not maxmemory:
        limit_mib = int(os.environ["MEMORY_MIB"])
        evicts = policy.startswith("allkeys-") and shards_policy.startswith("allkeys-")
        available_mib = budget_mib(limit_mib, nodes, evicts=evicts)
        maxmemory_mib = (
            available_mib // nodes if cluster_enabled else available_mib - UNUSED_NODE_MIB * (nodes - 1)
        )
        if maxmemory_mib < DATA_MIB_MIN:
            sys.exit(f"resources.limits.memory: {limit_mib} MiB is not enough for the {nodes} nodes of a pod")
        maxmemory = f"{maxmemory_mib}mb"
    # With cluster mode disabled, the cluster nodes get little memory and never evict any keys they do hold.
    shared_options = (maxmemory, shards_policy) if cluster_enabled else (f"{UNUSED_NODE_MIB}mb", "noeviction")
    plain_port = f"{PLAIN_PORT},maxmemory={maxmemory},maxmemory-policy={policy}"
    port_option = (
        ["--redis-port", f"{plain_port},timeout={timeout}"] if timeout else ["--plain-port", plain_port]
    )
    return ["--maxmemory", shared_options[0], "--maxmemory-policy", shared_options[1]], port_option


def budget_mib(limit_mib: int, nodes: int, *, evicts: bool) -> int:
    """Return the sum of the nodes' `maxmemory`.

    Never lower the budget of nodes that cannot evict, because they may already hold that much data.
    """
    if evicts:
        from pycluster.supervisor.configuration.memory import SHARE_BYTES_MIN, recommended_budget_bytes

        if (safe_bytes := recommended_budget_bytes(limit_mib << 20, nodes)) >= nodes * 2 * SHARE_BYTES_MIN:
            return safe_bytes >> 20
    # Reserve 10 % for buffers.
    usable_mib = 0.9 * limit_mib
    overhead_mib = HOST_OVERHEAD_MIB + NODE_OVERHEAD_MIB * nodes
    # In a very small pod, that overhead would leave almost nothing for data.
    halved_mib = int((usable_mib - SMALL_POD_NODE_OVERHEAD_MIB * nodes) / 2)
    return max(int(min(0.8 * limit_mib, usable_mib - overhead_mib)), halved_mib)


def wait_for_member(pods: int) -> str:
    """Wait for a pod that is a cluster member, and return its hostname. Return "" if this pod should
    bootstrap.
    """
    name, _, number = os.environ["POD_NAME"].rpartition("-")
    others = [
        peer_pod_hostname(os.environ, f"{name}-{index}") for index in range(pods) if index != int(number)
    ]
    last_message = ""
    with listen_on_empty_volume_port() as empty:
        empty.setblocking(False)
        while True:
            drain_accept_queue(empty)
            for host in others:
                if is_listening(host, BUS_PORT):
                    return host
            empty_count = 1 + sum(is_listening(host, EMPTY_VOLUME_SIGNAL_PORT) for host in others)
            if number == "0" and 2 * empty_count > pods:
                return ""
            waits_for = (
                "a majority of the pods: a pod with existing data may still be starting"
                if number == "0"
                else f"{name}-0"
            )
            if last_message != (last_message := f"waiting for {waits_for}"):
                print(last_message, flush=True)
            time.sleep(POLL_INTERVAL_S)


def peer_pod_hostname(environment: Mapping[str, str], pod: str) -> str:
    """Derive another pod's hostname from this pod's by substituting the pod name."""
    return environment["POD_HOST"].replace(environment["POD_NAME"], pod, 1)


def listen_on_empty_volume_port() -> socket.socket:
    """Listen on `EMPTY_VOLUME_SIGNAL_PORT` on all interfaces, dual-stack if available."""
    if socket.has_dualstack_ipv6():
        return socket.create_server(
            ("", EMPTY_VOLUME_SIGNAL_PORT), family=socket.AF_INET6, dualstack_ipv6=True
        )
    return socket.create_server(("", EMPTY_VOLUME_SIGNAL_PORT))


def drain_accept_queue(listener: socket.socket) -> None:
    """Accept and close all pending connections so that the listen backlog does not fill up."""
    while True:
        try:
            listener.accept()[0].close()
        except BlockingIOError:
            return


def is_listening(host: str, port: int) -> bool:
    """Return whether `host` accepts TCP connections on `port`."""
    try:
        socket.create_connection((host, port), timeout=CONNECT_TIMEOUT_S).close()
    except OSError:
        return False
    return True


if __name__ == "__main__":
    main()
