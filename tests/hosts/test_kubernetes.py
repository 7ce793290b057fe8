"""Runs the Helm chart's pods, each in its own network namespace."""

import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import attrs
import pytest
import redis
from hosts.machines import connect
from hosts.pods import Container, make_pods, secret_values, start, stop
from support.certificates import Authority
from support.chart import Objects, job, render
from support.waiting import attempts_until_timeout, wait_until

from pycluster.chaos.local_host import load_persistent_state
from pycluster.chaos.namespaces import Lan, Machine
from pycluster.cluster.map.placement_changes import is_placement_pending

PORT, PROXY_PORT, NODE_PORT = 6379, 6380, 7000


@pytest.fixture
def machines(lan: Lan) -> Iterator[Sequence[Machine]]:
    """Four machines. Their remaining processes are killed after the test."""
    yield lan.machines[:4]
    for machine in lan.machines:
        machine.kill_all()


@pytest.fixture
def volumes_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder for the volumes. `tmp_path` contains the test name and is too long for Unix sockets."""
    return tmp_path_factory.mktemp("pods")


def client(pod: Container, password: str, port: int = PORT, **options: Any) -> Any:
    """Return a client that is connected to a pod, by default through its Redis port."""
    return pod.machine.run(lambda: connect(pod.machine.address, port, password=password, **options))


@pytest.mark.extended
@pytest.mark.timeout(600)
def test_clients_are_served_while_a_pod_restarts(machines: Sequence[Machine], volumes_dir: Path) -> None:
    """This covers the chart's defaults, which have no TLS. The runbooks use the production checklist."""
    objects = render(
        "--set", "auth.aclConfig=user ada on >hunter2 ~* +@all,proxy.enabled=true,proxy.target=plain"
    )
    password = secret_values(objects, "pycluster")["default"]
    pods = make_pods(objects, volumes_dir, machines)
    processes = start(pods)
    with pytest.raises(redis.AuthenticationError):
        client(pods[1], "")
    assert client(pods[1], password).set("key", "value")
    assert client(pods[1], "hunter2", username="ada").get("key") == "value"
    wait_for_three_voters(pods[1])
    assert client(pods[1], password, NODE_PORT).info()["availability_zone"] == "zone-1"
    # The first pod created the cluster, so it runs the primary.
    stop(processes[0])
    assert not pods[0].is_ready
    assert client(pods[2], password).get("key") == "value"
    assert client(pods[2], password, PROXY_PORT).get("key") == "value"
    # As after an upgrade that moves the file to a Secret, before the pod is replaced.
    (pods[0].folders["/etc/pycluster"] / "acl.conf").unlink()
    start(pods[:1])
    assert client(pods[0], password).get("key") == "value"
    assert client(pods[0], "hunter2", NODE_PORT, username="ada").acl_whoami() == "ada"


@pytest.mark.timeout(600)
@pytest.mark.extended("test_clients_are_served_while_a_pod_restarts")
def test_tls_cluster_recovers_from_pod_rescheduling_and_a_lost_volume(
    machines: Sequence[Machine], volumes_dir: Path
) -> None:
    names = "DNS:pycluster.default.svc,DNS:*.pycluster-pods.default.svc"
    files = Authority.make(volumes_dir / "ca").issue("tls", hosts=names)
    keys = {"tls.crt": "tls-cert-file", "tls.key": "tls-key-file", "ca.crt": "tls-ca-cert-file"}
    secret = {key: Path(files[setting]).read_text() for key, setting in keys.items()}
    values = (
        "auth.aclUsers.default.password=secret,tls.enabled=true,tls.existingSecret=tls,backup.enabled=true"
    )

    def objects(*args: str) -> Objects:
        return {**render("--set", values, *args), ("Secret", "tls"): {"stringData": secret}}

    tls: dict[str, Any] = {
        "ssl": True,
        "ssl_ca_certs": files["tls-ca-cert-file"],
        "ssl_check_hostname": False,
    }
    release = objects()
    pods = make_pods(release, volumes_dir / "pods", machines)
    processes = start(pods)
    assert client(pods[2], "secret", **tls).set("key", "value")
    with pytest.raises(redis.ResponseError, match="TLS connections only"):
        pods[2].machine.run(lambda: connect(pods[0].machine.address, NODE_PORT))
    back_up_and_restore(objects, volumes_dir / "pods", machines[3], client(pods[1], "secret", **tls))
    wait_for_three_voters(pods[1])
    # If all pods stopped together, the first could be the last primary, whose volume the shards wait for.
    stop(processes[0])
    stop(*processes[1:])
    shutil.rmtree(directory(pods[0]))
    moved = make_pods(release, volumes_dir / "pods", machines[1:])
    # The pod with the empty volume can join only after the other two have formed a quorum.
    start(moved[::-1])
    assert client(moved[0], "secret", **tls).get("key") == "value"
    cluster_map = load_persistent_state(directory(moved[0])).committed_map
    assert len(cluster_map.hosts) == len(cluster_map.voters) == 3


def back_up_and_restore(
    objects: Callable[..., Objects], volumes_dir: Path, machine: Machine, server: Any
) -> None:
    """Run the nightly backup job, delete the key, and run the restore job."""
    found = objects()
    template = found["CronJob", "pycluster-backup"]["spec"]["jobTemplate"]["spec"]["template"]
    container = Container.make("backup", template["spec"], found, volumes_dir, machine)
    assert container.run().wait(60) == 0
    [backup] = container.folders["/backups"].iterdir()
    assert machine.run(lambda: server.delete("key")) == 1
    found = objects("--set", f"backup.restore={backup.name}")
    container = Container.make(
        "restore", job(found, "restore")["spec"]["template"]["spec"], found, volumes_dir, machine
    )
    assert container.run().wait(60) == 0
    assert machine.run(lambda: server.get("key")) == "value"


def wait_for_three_voters(pod: Container) -> None:
    wait_until(
        lambda: len(load_persistent_state(directory(pod)).committed_map.previous_voters) == 3, "three voters"
    )


def directory(pod: Container) -> Path:
    """Return a pod's cluster directory."""
    return Path(pod.environment["DIRECTORY"])


@pytest.mark.extended("test_clients_are_served_while_a_pod_restarts")
def test_volume_from_the_legacy_manifest_is_reused_with_a_new_password(
    machines: Sequence[Machine], volumes_dir: Path
) -> None:
    own = "auth.usersExistingSecret=old,hosts.existingSecret=old,auth.aclUsers.default.passwordKey=password"
    objects = {
        **render("--set", f"replicas=1,cluster.enabled=true,{own}"),
        ("Secret", "old"): {"stringData": {"password": "new", "secret": "that of the buses"}},
    }
    [pod] = make_pods(objects, volumes_dir, machines)
    location_args = '--dir /data/pycluster --bind "*" --announce-host $POD_HOST --bus-port 17000'
    settings = "--nodes 3 --replicas 0 --maxmemory 590mb --requirepass old --secret-file $SECRET_FILE"
    command = ["sh", "-c", f"exec pycluster up {location_args} {settings}"]
    before = attrs.evolve(pod, spec={**pod.spec, "command": command}).run()
    wait_until(lambda: is_served(pod, "old"), "the slots are served")
    # A new cluster with a bus port serves reads before it accepts writes.
    for _attempt in attempts_until_timeout("the first write"):
        with suppress(redis.exceptions.ClusterDownError):
            # This key's slot belongs to the first node.
            client(pod, "old", NODE_PORT).set("b", "value")
            break
    stop(before)
    start([pod])
    assert client(pod, "new", NODE_PORT).get("b") == "value"
    with pytest.raises(redis.AuthenticationError):
        client(pod, "old", NODE_PORT)


def is_served(pod: Container, password: str) -> bool:
    """Return whether the pod's first node accepts connections and reports `cluster_state:ok`."""
    try:
        return bool(client(pod, password, NODE_PORT).cluster("info")["cluster_state"] == "ok")
    except redis.ConnectionError:
        return False


@pytest.mark.extended
@pytest.mark.timeout(600)
def test_number_of_pods_scales_a_sharded_cluster(machines: Sequence[Machine], volumes_dir: Path) -> None:
    values = "auth.enabled=false,cluster.enabled=true,cluster.placement=auto,cluster.shards=2"
    objects = render("--set", values)
    pods = make_pods(objects, volumes_dir, machines)
    processes = start(pods)

    def has_shards(count: int) -> bool:
        cluster_map = load_persistent_state(pods[0].folders["/data"] / "pycluster-data").committed_map
        shards_count = sum(bool(shard.slots) for shard in cluster_map.shards)
        return shards_count == len(cluster_map.hosts) == count and not is_placement_pending(cluster_map)

    wait_until(lambda: has_shards(3), "three shards")
    assert client(pods[2], "").set("key", "value")
    spec = job(render("--set", f"{values},replicas=2"), "scale-down")["spec"]["template"]["spec"]
    container = Container.make("scale-down", spec, objects, volumes_dir, machines[3])
    # After `kubectl scale`, the pod has no DNS record, but its host has not been drained.
    stop(processes[2])
    records = (hosts_file := volumes_dir / "hosts").read_text()
    hosts_file.write_text(records.replace("pycluster-2.", "deleted."))
    assert container.run().wait() != 0
    hosts_file.write_text(records)
    processes[2:] = start(pods[2:])
    assert container.run().wait() == 0
    wait_until(lambda: has_shards(2), "two shards")
    stop(processes[2])
    assert client(pods[0], "").get("key") == "value"
    start(pods[2:])
    wait_until(lambda: has_shards(3), "three shards again")
