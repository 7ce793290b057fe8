"""The procedures of docs/guides/kubernetes.md, with both ports and a full cache. Each test ends with a power
cut, a start, and a check of the data, the password and `doctor`.
"""

import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import redis
from hosts.statefulset import Release, empty_release
from support.certificates import Authority
from support.chart import ROOT, job
from support.waiting import WAIT_TIMEOUT_S

from pycluster.chaos.namespaces import Lan
from pycluster.cluster.map.fault_tolerance import effect_of_losing
from pycluster.cluster.map.placement_changes import is_placement_pending

pytestmark = pytest.mark.timeout(1200)

REDIS_PORT, CACHE_PORT = 6379, 16380
PASSWORD, JOBS, VALUE = "hunter2", [f"job-{number}" for number in range(100)], "v" * 8_000
CACHED_KEYS = [f"cached-{number}" for number in range(100)]
AUTO = "cluster.enabled=true,cluster.placement=auto"


@pytest.fixture
def release(lan: Lan, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Release]:
    """A release without pods, on one machine more than `lan` has."""
    with (
        Lan(len(lan.machines) + 1) as larger,
        empty_release(tmp_path_factory.mktemp("k"), larger.machines) as empty,
    ):
        yield empty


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
    backup, lost = back_up(release), queue_pods(release)
    release.cut_power(*lost, loses_volume=True)
    survivor = min(release.pods)
    release.start()
    advice = []
    for pod in map(release.pods.__getitem__, lost):
        release.wait_until_resolved(lambda pod=pod: "only copy" not in pod.probe().stdout)  # type: ignore[misc]
        advice.append(re.findall(r"`(.*?)`", pod.probe().stdout)[0])
    cluster_map = release.cluster_map(survivor)
    assert (len(cluster_map.hosts), cluster_map.placement.lost) == (7, ())
    for command in advice:
        result = release.pods[survivor].execute(*command.split(), "--yes")
        assert result.returncode == 0, result.stderr
    release.apply(f"backup.restore={backup}")
    settle(release)
    assert release.run_job(job(release.objects, "restore")) == 0
    save(release)
    finish(release)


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
    with client(release, REDIS_PORT) as server:
        server.set("deleted", "value")
    release.apply(f"backup.restore={back_up(release)}")
    for expected in ("value", None):
        with client(release, REDIS_PORT) as server:
            assert server.delete("deleted") == 1
            assert release.run_job(job(release.objects, "restore")) == 0
            assert server.get("deleted") == expected
    finish(release)


@pytest.mark.extended
def test_tls_is_enabled_in_three_rollouts(release: Release) -> None:
    install(release)
    names = "DNS:pycluster.default.svc,DNS:*.pycluster-pods.default.svc"
    files = Authority.make(release.root / "ca").issue("tls", hosts=names, days=365)
    keys = {"tls.crt": "tls-cert-file", "tls.key": "tls-key-file", "ca.crt": "tls-ca-cert-file"}
    secret = {key: Path(files[setting]).read_text() for key, setting in keys.items()}
    release.objects = {**release.objects, ("Secret", "tls"): {"stringData": secret}}
    for cluster, required in (("no", "no"), ("yes", "no"), ("yes", "yes")):
        config = f"tls-cluster {cluster}\ntls-required {required}"
        release.apply(f"tls.enabled=true,tls.existingSecret=tls,extraConfig={config}")
        check_data(release)
    finish(release)


def install(release: Release, *documented: str, replicas: int = 3) -> None:
    """Install a release with values that the guide contains, and fill and save both ports."""
    values = (
        "redisPort.enabled=true",
        "cluster.enabled=true,cachePort.enabled=true,cluster.maxmemoryPolicy=allkeys-lru",
        "auth.usersExistingSecret=redis,hosts.existingSecret=redis",
        *documented,
    )
    guide = (ROOT / "docs/guides/kubernetes.md").read_text()
    assert [each for each in values if each not in guide] == []
    release.objects = {("Secret", "redis"): {"stringData": {"default": PASSWORD, "secret": "s" * 64}}}
    size = f"replicas={replicas},cluster.shards=2,maxmemory=16mb,redisPort.timeout=30,cachePort.timeout=30"
    release.apply(",".join((*values, size)).replace('"', ""))
    settle(release)
    with client(release, REDIS_PORT) as server, client(release, CACHE_PORT) as cache:
        server.rpush("queue", *JOBS)
        for batch in range(25 * replicas):
            cache.mset({f"filler-{batch}-{number}": VALUE for number in range(100)})
        assert cache.dbsize() < 2_500 * replicas
        cache.mset(dict.fromkeys(CACHED_KEYS, "value"))
    save(release)


def save(release: Release) -> None:
    """Write a snapshot on every node, as the save points do within an hour."""
    for member in release.cluster_map().members:
        with client(release, member.port, ordinal_of(member.host)) as node:
            release.wait_until_resolved(lambda: node.info("persistence")["rdb_bgsave_in_progress"])
            node.save()


def back_up(release: Release) -> str:
    """Run the nightly backup, and return its name."""
    assert release.run_job(release.objects["CronJob", "pycluster-backup"]["spec"]["jobTemplate"]) == 0
    [backup] = (release.root / "shared" / "backups").iterdir()
    return backup.name


def settle(release: Release) -> None:
    release.wait_until_ready()
    release.wait_until_resolved(lambda: is_placement_pending(release.cluster_map()))


def finish(release: Release) -> None:
    settle(release)
    release.cut_power(*release.pods)
    release.start()
    settle(release)
    check_data(release)
    for port in (REDIS_PORT, CACHE_PORT):
        with pytest.raises(redis.AuthenticationError), client(release, port, password="wrong") as stranger:
            stranger.ping()

    def findings() -> str:
        result = release.pods[0].execute("pycluster", "doctor")
        return result.stdout + result.stderr if result.returncode else ""

    release.wait_until_resolved(findings)


def check_data(release: Release) -> None:
    """Check that all shards have their data and accept writes."""
    with client(release, REDIS_PORT) as server, client(release, CACHE_PORT) as cache:
        assert server.lrange("queue", 0, -1) == JOBS
        assert cache.mget(CACHED_KEYS) == ["value"] * len(CACHED_KEYS)
        assert server.incr("writes")
        assert cache.mset(dict.fromkeys(CACHED_KEYS, "value"))


def queue_pods(release: Release) -> list[int]:
    """Return the ordinals of the pods that have a copy of the Redis port's data."""
    cluster_map = release.cluster_map()
    [shard] = [each for each in cluster_map.shards if each.plain_port]
    return [ordinal_of(member.host) for member in cluster_map.members_by_shard[shard.shard_id]]


def ordinal_of(hostname: str) -> int:
    return int(hostname.partition(".")[0].rpartition("-")[2])


@contextmanager
def client(
    release: Release, port: int, ordinal: int | None = None, password: str = PASSWORD
) -> Iterator[Any]:
    """Yield a client of a pod, by default the first that runs. It uses TLS if the pod has a certificate."""
    pod = release.pods[min(release.pods) if ordinal is None else ordinal]
    options: dict[str, Any] = {
        "password": password,
        "decode_responses": True,
        "socket_timeout": WAIT_TIMEOUT_S,
    }
    if folder := pod.folders.get("/tls"):
        options |= {"ssl": True, "ssl_ca_certs": str(folder / "ca.crt"), "ssl_check_hostname": False}
    with pod.machine.in_namespace(), redis.Redis(pod.machine.address, port, **options) as connection:
        yield connection
