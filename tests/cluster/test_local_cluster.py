"""`LocalCluster` and the pytest fixtures, which provide clusters for users' tests."""

import subprocess
import sys
from pathlib import Path

import anyio
import pytest
import redis
from support.cluster_state import complete_report
from support.command_line import COMMAND_TIMEOUT_S
from support.processes import running

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor import LocalCluster
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.processes.process import wait_for_exit

pytest_plugins = ["pytester"]


@pytest.fixture(scope="module")
def forked_supervisors() -> None:
    """Override the fixture of conftest.py, because these tests cover how the supervisor is started."""


def test_context_manager_starts_a_cluster_and_cleans_up() -> None:
    with LocalCluster(nodes=2, replicas=1, maxmemory="20mb", settings={"hz": "20"}) as cluster:
        directory = cluster.directory
        assert len(cluster.addresses) == 2
        with redis.RedisCluster.from_url(cluster.url) as client:
            assert client.set("key", "value")
            assert client.config_get("maxmemory") == {"maxmemory": str(20 * 2**20)}
            assert client.config_get("save") == {"save": ""}
        pids = [node.pid for node in cluster.status().nodes]
        cluster.restart(1)
        assert cluster.status().nodes[0].pid == pids[0]
    assert not directory.exists()
    assert not any(pid and ProcessIdentity.from_pid(pid) for pid in pids)


@pytest.mark.extended
@pytest.mark.parametrize("replicas", [0, 1])
def test_automatic_plain_and_memcached_ports_do_not_collide_with_node_ports(replicas: int) -> None:
    with LocalCluster(nodes=1 + replicas, replicas=replicas, plain_port=0, memcached_port=0) as cluster:
        assert len(cluster.status().nodes) == 3 * (1 + replicas)
        with redis.Redis.from_url(cluster.plain_url) as client:
            assert client.ping()


@pytest.mark.extended
@pytest.mark.parametrize("backend", ["trio", "asyncio"])
def test_async_context_manager_starts_a_cluster(backend: str, tmp_path: Path) -> None:
    async def use() -> str:
        async with LocalCluster(nodes=1, replicas=0, directory=tmp_path / "data") as cluster:
            return complete_report(cluster.directory).state

    assert anyio.run(use, backend=backend) == "ok"
    assert (tmp_path / "data" / "cluster.json").exists()


@pytest.mark.extended("test_context_manager_starts_a_cluster_and_cleans_up")
def test_existing_cluster_keeps_its_save_points(tmp_path: Path) -> None:
    port, directory = find_free_port_range(1), ClusterDirectory(tmp_path / "data")
    directory.make_directory()
    directory.create_cluster_files(
        UpOptions(nodes=1, replicas=0, port=port, settings={"save": "900 1"}).new_config()
    )
    with (
        LocalCluster(nodes=1, replicas=0, port=port, directory=directory.path) as cluster,
        redis.Redis(*cluster.address, decode_responses=True) as client,
    ):
        assert client.config_get("save") == {"save": "900 1"}


@pytest.mark.extended("test_invalid_input_gives_a_one_line_error")
def test_invalid_topology_raises_the_same_error_as_the_cli() -> None:
    with pytest.raises(InputError, match="5 nodes cannot be divided"):
        LocalCluster(nodes=5, replicas=1).start()


def test_accessors_raise_before_start() -> None:
    cluster = LocalCluster()
    for access in (
        lambda: cluster.addresses,
        cluster.status,
        lambda: cluster.kill(0),
        lambda: cluster.directory,
    ):
        with pytest.raises(SupervisorError, match="not been started"):
            access()
    cluster.stop()


@pytest.mark.extended
def test_cluster_stops_when_its_parent_process_is_killed(tmp_path: Path) -> None:
    code = (
        "import sys; from pycluster.supervisor import LocalCluster\n"
        "cluster = LocalCluster(nodes=2, replicas=0, directory=sys.argv[1], port=int(sys.argv[2])).start()\n"
        "print('up', flush=True); sys.stdin.read()"
    )
    args = [sys.executable, "-c", code, str(tmp_path / "data"), str(find_free_port_range(2))]
    with running(args, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as parent:
        assert parent.stdout is not None
        assert parent.stdout.readline() == "up\n"
        directory = ClusterDirectory(tmp_path / "data")
        config = directory.load_config()
        assert config is not None
        nodes = [node.identity for node in adoption.running_nodes(directory, config).values()]
        assert len(nodes) == 2
        parent.kill()
    assert wait_for_exit(nodes, timeout_ms=1_000 * COMMAND_TIMEOUT_S) == []


@pytest.mark.extended
def test_fixtures_share_one_cluster_of_the_configured_size(pytester: pytest.Pytester) -> None:
    pytester.makeini("[pytest]\npycluster_nodes = 2\npycluster_replicas = 1\n")
    # Keep the subprocess away from the ports that other workers have chosen but not bound yet.
    first = find_free_port_range(16)
    pytester.makeconftest(
        "from pycluster.supervisor.changes.checks import ports\n"
        f"ports.AUTO_PORT_RANGE = range({first}, {first + 16})"
    )
    pytester.makepyfile(
        """
        import pytest
        import redis

        def test_first(pycluster_cluster, pycluster_address):
            host, port = pycluster_address
            assert len(pycluster_cluster.addresses) == 2
            assert redis.RedisCluster(host=host, port=port).set("key", "value")

        def test_second(pycluster_url):
            assert redis.RedisCluster.from_url(pycluster_url).get("key") == b"value"

        @pytest.mark.parametrize("run", range(2))
        def test_ports_start_empty(pycluster_proxy_url, pycluster_redis_url, pycluster_cache_url, run):
            for url in (pycluster_proxy_url, pycluster_redis_url, pycluster_cache_url):
                assert redis.Redis.from_url(url).incr("key") == 1
        """
    )
    pytester.runpytest_subprocess("-p", "no:cacheprovider").assert_outcomes(passed=4)
