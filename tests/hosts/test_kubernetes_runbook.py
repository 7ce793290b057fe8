"""The procedures of docs/guides/kubernetes.md, with both ports and a full cache. Each test ends with a power
cut, a start, and a check of the data, the password and `doctor`.
"""

import json
import re
import shutil
import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

import pytest
import redis
from hosts.checklist import APPLICATION_LOGIN, APPLICATION_RULES
from hosts.pods import Container, stop
from hosts.statefulset import Release, empty_release
from support.cached_queries import ORDERS, CachedQuery
from support.certificates import Authority
from support.chart import ROOT, job
from support.followed_database import FollowedDatabase
from support.retries import NO_RETRY
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.chaos.namespaces import Lan
from pycluster.chaos.postgres import PostgresError, PostgresServer, find_programs
from pycluster.cluster.map.fault_tolerance import effect_of_losing
from pycluster.cluster.map.placement_changes import is_placement_pending
from pycluster.cluster.slots import key_slot

pytestmark = pytest.mark.timeout(1200)

REDIS_PORT, CACHE_PORT, MEMCACHED_PORT = 6379, 16380, 16381
PASSWORD, JOBS, VALUE = "hunter2", [f"job-{number}" for number in range(100)], "v" * 8_000
CACHED_KEYS = [f"cached-{number}" for number in range(100)]
AUTO = "cluster.enabled=true,cluster.placement=auto"
BOTH_PORTS = ("cluster.enabled=true,cachePort.enabled=true,cluster.maxmemoryPolicy=allkeys-lru",)
OWN_SECRETS = "auth.usersExistingSecret=redis,hosts.existingSecret=redis"
SECRETS = {("Secret", "redis"): {"stringData": {"default": PASSWORD, "secret": "s" * 64}}}
TLS, USER = "tls.enabled=true,tls.existingSecret=tls", f"auth.aclConfig=user {APPLICATION_RULES}"
SIZE = "cluster.shards=2,maxmemory=16mb,redisPort.timeout=30,cachePort.timeout=30"
GUIDE = ROOT / "docs/guides/kubernetes.md"
COMPARE_REPLICAS = """
import os, pathlib
from pycluster.chaos.replicas.comparison import compare_cluster
from pycluster.chaos.topology import Topology
from pycluster.supervisor.directory.layout import ClusterDirectory
compare_cluster(Topology([ClusterDirectory(pathlib.Path(os.environ["DIRECTORY"]))]))
"""


@pytest.fixture
def release(lan: Lan, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Release]:
    """A release with Secrets but no pods. It has five machines for pods, and the last for clients."""
    with (
        Lan(len(lan.machines) + 1) as larger,
        empty_release(tmp_path_factory.mktemp("k"), larger.machines) as empty,
    ):
        addresses = (f"IP:{each.address}" for each in larger.machines)
        names = ",".join(("DNS:pycluster.default.svc", "DNS:*.pycluster-pods.default.svc", *addresses))
        files = Authority.make(empty.root / "ca").issue("tls", hosts=names, days=365)
        keys = {"tls.crt": "tls-cert-file", "tls.key": "tls-key-file", "ca.crt": "tls-ca-cert-file"}
        secret = {key: Path(files[setting]).read_text() for key, setting in keys.items()}
        empty.objects = {**SECRETS, ("Secret", "tls"): {"stringData": secret}}
        yield empty


@pytest.mark.extended("test_newest_host_is_unready_until_the_replicas_and_voters_are_restored")
def test_pod_with_an_empty_volume_is_ready_only_once_it_has_replaced_its_host(release: Release) -> None:
    install(release, AUTO, "rbac.readNodeZone=true")
    assert {host.zone for host in release.cluster_map().hosts} == {"zone-0", "zone-1", "zone-2"}
    lost, other = queue_pods(release)
    release.cut_power(lost, loses_volume=True)
    release.start()
    release.wait_until_ready()
    cluster_map = release.cluster_map(lost)
    assert len(cluster_map.hosts) == 3
    assert all(effect_of_losing(cluster_map, {each}, 0).is_tolerated for each in cluster_map.hosts_by_id)
    release.delete(other, while_down=lambda: check_data(release))
    finish(release)


@pytest.mark.extended
def test_only_copy_of_a_shard_is_not_discarded_automatically(release: Release) -> None:
    install(release, AUTO, "backup.enabled=true", replicas=5)
    lost = queue_pods(release)
    with client(release, CACHE_PORT) as cache:
        cache.set(deleted := key_outside(release, lost), "value")
        backup = back_up(release)
        assert cache.delete(deleted)
    release.cut_power(*lost, loses_volume=True)
    survivor = release.pods[min(release.pods)]
    release.start()
    new_pods = [release.pods[each] for each in lost]
    release.wait_until_resolved(lambda: [each for each in new_pods if "only copy" not in each.probe().stdout])
    cluster_map = release.cluster_map(min(release.pods.keys() - lost))
    assert (len(cluster_map.hosts), cluster_map.placement.lost) == (7, ())
    [command] = re.findall(r"`(.*?)`", new_pods[-1].probe().stdout.splitlines()[0])
    [primary] = [cluster_map.members_by_id[each.primary_id] for each in cluster_map.shards if each.plain_port]
    refused = survivor.execute("pycluster", "recover", "--lost", primary.host_id, "--yes")
    assert "another host has its address" in refused.stderr
    result = survivor.execute(*command.split(), "--yes")
    assert result.returncode == 0, result.stderr
    assert f"--lost-port {REDIS_PORT}" in result.stdout
    slots = "".join(re.findall(r"--lost-slots ([-,\d]+)", result.stdout)).replace(",", r"\,")
    # The new pods take over slots of the full shards, which needs more memory than these shards had.
    release.wait_until_ready()
    release.apply("maxmemory=24mb")
    release.apply(f"backup.restore={backup},backup.lost.port=true,backup.lost.slots={slots}")
    settle(release)
    assert release.run_job(job(release.objects, "restore")) == 0
    with client(release, CACHE_PORT) as cache:
        assert not cache.exists(deleted)
    save(release)
    finish(release)


@pytest.mark.extended
def test_lost_quorum_is_recovered_and_the_empty_pods_join(release: Release) -> None:
    install(release)
    names = [each.bus_host for each in release.cluster_map().hosts if ordinal_of(each.bus_host) != 2]
    release.cut_power(0, 1, loses_volume=True)
    release.start()
    survivor = release.pods[2]
    release.wait_until_resolved(lambda: survivor.is_ready)
    result = survivor.execute("pycluster", "recover", *(f"--lost={each}" for each in names), "--yes")
    assert result.returncode == 0, result.stderr
    finish(release)
    assert len(release.cluster_map().voters) == 3


@pytest.mark.extended
def test_existing_release_gains_ports_and_automatic_placement(release: Release) -> None:
    release.apply(f"{OWN_SECRETS},{SIZE},{TLS},{USER}")
    with client(release, REDIS_PORT) as server:
        server.rpush("queue", *JOBS)
    release.apply(",".join((*BOTH_PORTS, "memcachedPort.enabled=true,extraConfig=cluster-databases 16")))
    fill_cache(release)
    with client(release, CACHE_PORT) as cache:
        assert cache.execute_command("SELECT", 15)
    release.apply(AUTO)
    assert release.cluster_map().placement.is_auto
    save(release)
    finish(release)
    machine, login = release.machines[0], f"default {PASSWORD}"
    with (
        machine.in_namespace(),
        socket.create_connection((machine.address, MEMCACHED_PORT), WAIT_TIMEOUT_S) as link,
    ):
        link.sendall(f"set login 0 0 {len(login)}\r\n{login}\r\n".encode())
        assert link.recv(1_024) == b"STORED\r\n"


@pytest.mark.extended
def test_followers_keep_the_cache_correct_and_warm(release: Release) -> None:
    try:
        find_programs()
    except PostgresError as exc:
        pytest.skip(str(exc))
    install(release, AUTO)
    authority = release.root / "ca/ca.crt"
    machine, cache_url = (
        release.machines[-1],
        f"rediss://:{PASSWORD}@{release.machines[0].address}:{CACHE_PORT}?ssl_ca_certs={authority}",
    )
    with (
        machine.in_namespace(),
        PostgresServer() as server,
        closing(FollowedDatabase(server, cache_url, release.root)) as database,
        ExitStack() as cleanup,
    ):
        database.execute(f"{ORDERS} CREATE TABLE plans (id int PRIMARY KEY)")
        release.objects = {
            **release.objects,
            ("Secret", "shop-database"): {"stringData": {"dsn": database.dsn}},
        }
        [values] = re.findall(r"(?s)```yaml\n(follower:.*?)```", GUIDE.read_text())
        (release.root / "follower.yaml").write_text(values)
        release.values += ["--values", str(release.root / "follower.yaml")]
        release.apply("follower.enabled=true")
        spec, followers = release.objects["Deployment", "pycluster-follower"]["spec"], []
        for _ in range(spec["replicas"]):
            pod = Container.make("follower", spec["template"]["spec"], release.objects, release.root, machine)
            followers.append(cleanup.enter_context(pod.run()))
            cleanup.callback(followers[-1].kill)

        def following_count() -> int:
            return sum(
                json.loads(each)["state"] == "following" for each in database.client.hvals("cdc:followers")
            )

        wait_until(lambda: following_count() == 2, "both followers")
        query = CachedQuery(database, user_id=1).warm()
        release.delete(1, while_down=lambda: database.execute("UPDATE orders SET note = 'changed'"))
        settle(release)
        assert not query.is_hit()
        query.warm()
        stop(followers[0])
        assert query.is_hit()
        finish(release)
        database.execute("UPDATE orders SET note = 'changed again'")
        assert not query.is_hit()


@pytest.mark.extended
def test_scale_down_without_helm_hooks_is_drained_or_reverted(release: Release) -> None:
    install(release, AUTO, replicas=5)
    release.apply("replicas=3")
    assert (release.replicas, release.stops) == (5, [(4, 5), (3, 5)])
    assert release.events[0]["reason"] == "ScaleDownReverted"
    assert "does not fit" in release.events[0]["message"]
    check_data(release)
    with client(release, CACHE_PORT) as cache:
        cache.delete(*cache.scan_iter("filler-*", count=1_000))
    release.apply("replicas=3")
    assert release.replicas == 3, release.events
    assert len(release.cluster_map().hosts) == 3
    check_data(release)
    release.apply("replicas=4")
    finish(release)


@pytest.mark.extended
def test_scale_down_with_manual_placement_keeps_the_quorum(release: Release) -> None:
    install(release, 'extraConfig="consistency acknowledged"')
    release.apply("replicas=1")
    assert (release.replicas, release.stops) == (3, [(2, 3), (1, 3)])
    volume = release.pods[2].folders["/data"]
    release.apply("replicas=2")
    [command] = re.findall(r"`(.*?)`", release.events[-1]["message"])
    release.wait_until_resolved(lambda: not any(host.is_fenced for host in release.cluster_map().hosts))
    result = release.pods[0].execute(*command.split(), "--yes")
    assert result.returncode == 0, result.stderr
    shutil.rmtree(volume)
    release.apply("replicas=3")
    finish(release)


@pytest.mark.extended
def test_acknowledged_writes_continue_during_a_rollout(release: Release) -> None:
    install(release, AUTO, 'extraConfig="consistency acknowledged"')
    for ordinal in (2, 1, 0):
        release.delete(ordinal, while_down=lambda: check_data(release))
        release.wait_until_ready()
    finish(release)


@pytest.mark.extended
def test_recreated_restore_job_does_not_bring_deleted_keys_back(release: Release) -> None:
    install(release, "backup.enabled=true")
    with client(release, REDIS_PORT) as server, client(release, CACHE_PORT) as cache:
        for port in (server, cache):
            port.set("deleted", "value")
        release.apply(f"backup.restore={back_up(release)}")
        for expected in ("value", None):
            assert (server.delete("deleted"), cache.delete("deleted")) == (1, 1)
            assert release.run_job(job(release.objects, "restore")) == 0
            assert (server.get("deleted"), cache.get("deleted")) == (expected, expected)
    finish(release)


@pytest.mark.extended
def test_tls_is_enabled_in_three_rollouts(release: Release) -> None:
    install(release, has_tls=False)
    for cluster, required in (("no", "no"), ("yes", "no"), ("yes", "yes")):
        config = f"tls-cluster {cluster}\ntls-required {required}"
        release.apply(f"{TLS},extraConfig={config}")
        check_data(release)
    finish(release)
    for port in (REDIS_PORT, CACHE_PORT):
        with (
            release.machines[-1].in_namespace(),
            redis.Redis(release.machines[0].address, port, password=PASSWORD, retry=NO_RETRY) as plaintext,
            pytest.raises(redis.RedisError, match="TLS connections only"),
        ):
            plaintext.ping()


def install(release: Release, *documented: str, replicas: int = 3, has_tls: bool = True) -> None:
    """Install a release with values that the guide contains, and fill and save both ports."""
    values = (*BOTH_PORTS, OWN_SECRETS, *documented)
    assert [each for each in values if each not in GUIDE.read_text()] == []
    security = (TLS, USER) if has_tls else (USER,)
    release.apply(",".join((*values, *security, SIZE, f"replicas={replicas}")).replace('"', ""))
    settle(release)
    with client(release, REDIS_PORT) as server:
        server.rpush("queue", *JOBS)
    fill_cache(release)
    save(release)


def fill_cache(release: Release) -> None:
    with client(release, CACHE_PORT) as cache:
        for batch in range(25 * release.replicas):
            cache.mset({f"filler-{batch}-{number}": VALUE for number in range(100)})
        assert cache.dbsize() < 2_500 * release.replicas
        cache.mset(dict.fromkeys(CACHED_KEYS, "value"))


def save(release: Release) -> None:
    """Run `SAVE` on every node, so that the cache has a snapshot after a power cut."""
    for member in release.cluster_map().members:
        with client(release, member.port, ordinal_of(member.host), PASSWORD) as node:
            release.wait_until_resolved(lambda: node.info("persistence")["rdb_bgsave_in_progress"])
            node.save()


def back_up(release: Release) -> str:
    """Run the nightly backup, and return its name. Its restore may evict only the filler keys."""
    result = release.pods[0].execute("pycluster", "config", "set", "eviction-protect", "cached-* deleted*")
    assert result.returncode == 0, result.stderr
    assert release.run_job(release.objects["CronJob", "pycluster-backup"]["spec"]["jobTemplate"]) == 0
    [backup] = (release.root / "shared" / "backups").iterdir()
    return backup.name


def settle(release: Release) -> None:
    release.wait_until_ready()
    release.wait_until_resolved(lambda: is_placement_pending(release.cluster_map()))


def finish(release: Release) -> None:
    settle(release)
    check_data(release)
    compare_replicas(release)
    release.cut_power(*release.pods)
    release.start()
    settle(release)
    # A cache saves nothing in a planned step, and loads the snapshot of a clean stop only once.
    check_data(release, may_lose_cache=True)
    compare_replicas(release)
    for port in (REDIS_PORT, CACHE_PORT):
        with pytest.raises(redis.AuthenticationError), client(release, port, password="wrong") as stranger:
            stranger.ping()

    def findings() -> str:
        result = release.pods[0].execute("pycluster", "doctor")
        return result.stdout + result.stderr if result.returncode else ""

    release.wait_until_resolved(findings)


def compare_replicas(release: Release) -> None:
    """Compare all replicas with their primaries. Only a pod can resolve the names of the other pods."""
    result = release.pods[0].execute("python3", "-c", COMPARE_REPLICAS)
    assert result.returncode == 0, result.stderr


def check_data(release: Release, *, may_lose_cache: bool = False) -> None:
    """Check that all shards have their data and accept writes."""
    with client(release, REDIS_PORT) as server, client(release, CACHE_PORT) as cache:
        assert server.lrange("queue", 0, -1) == JOBS
        assert set(cache.mget(CACHED_KEYS)) <= ({"value", None} if may_lose_cache else {"value"})
        assert server.incr("writes")
        assert cache.mset(dict.fromkeys(CACHED_KEYS, "value"))


def queue_pods(release: Release) -> list[int]:
    """Return the ordinals of the pods that have a copy of the Redis port's data."""
    cluster_map = release.cluster_map()
    [shard] = [each for each in cluster_map.shards if each.plain_port]
    return [ordinal_of(member.host) for member in cluster_map.members_by_shard[shard.shard_id]]


def key_outside(release: Release, ordinals: list[int]) -> str:
    """Return a key of a shard that has no copy on these pods."""
    cluster_map = release.cluster_map()
    inside = {each.shard_id for each in cluster_map.members if ordinal_of(each.host) in ordinals}
    ranges = [slots for each in cluster_map.shards if each.shard_id not in inside for slots in each.slots]
    keys = (f"deleted-{number}" for number in range(1_000))
    return next(key for key in keys if any(key_slot(key.encode()) in slots for slots in ranges))


def ordinal_of(hostname: str) -> int:
    return int(hostname.partition(".")[0].rpartition("-")[2])


@contextmanager
def client(release: Release, port: int, ordinal: int | None = None, password: str = "") -> Iterator[Any]:
    """Yield a client of a pod, by default the first that runs. It uses TLS if the pod has a certificate.

    It logs in as the application, or with `password` as the default user.
    """
    pod = release.pods[min(release.pods) if ordinal is None else ordinal]
    options: dict[str, Any] = {
        **({"password": password} if password else APPLICATION_LOGIN),
        "decode_responses": True,
        "socket_timeout": WAIT_TIMEOUT_S,
    }
    if folder := pod.folders.get("/tls"):
        options |= {"ssl": True, "ssl_ca_certs": str(folder / "ca.crt")}
    with release.machines[-1].in_namespace(), redis.Redis(pod.machine.address, port, **options) as connection:
        yield connection
