"""`LocalServer` and its pytest fixtures: a standalone node for users' tests."""

import subprocess
import sys
from pathlib import Path

import pymemcache
import pytest
import redis
from support.ports import free_port
from support.processes import running
from support.waiting import wait_until

from pycluster.supervisor import LocalServer
from pycluster.supervisor.errors import InputError, SupervisorError

pytestmark = pytest.mark.extended

pytest_plugins = ["pytester"]


def test_context_manager_starts_a_server_and_cleans_up() -> None:
    with LocalServer(settings={"maxmemory": "20mb", "requirepass": "a/b c"}) as server:
        with redis.Redis.from_url(server.url) as client:
            assert client.set("key", "value")
            assert client.config_get("maxmemory") == {"maxmemory": str(20 * 2**20)}
            assert client.config_get("save") == {"save": ""}
            with redis.Redis(unix_socket_path=str(server.unix_socket), password="a/b c") as unix_client:
                assert unix_client.get("key") == b"value"
            server.empty()
            assert client.dbsize() == 0
        folder = server.unix_socket.parent
    assert not folder.exists()
    with pytest.raises(SupervisorError, match="not been started"):
        assert server.url


def test_memcached_port_serves_the_same_data() -> None:
    port = free_port()
    with LocalServer(settings={"memcached-port": str(port)}) as server:
        pymemcache.Client(("127.0.0.1", port), timeout=30).set("key", b"value", noreply=False)
        with redis.Redis.from_url(server.url) as client:
            assert client.get("key") == b"value"
        with pytest.raises(InputError, match="in use"):
            LocalServer(port=free_port(), settings={"memcached-port": str(port)}).start()


def test_invalid_setting_or_busy_port_raises_input_error() -> None:
    with pytest.raises(InputError, match="argument must be a memory value"):
        LocalServer(settings={"maxmemory": "lots"}).start()
    with LocalServer() as server, pytest.raises(InputError, match="in use"):
        LocalServer(port=server.address[1]).start()


def test_server_exits_when_its_parent_is_killed(tmp_path: Path) -> None:
    code = (
        "import sys; from pycluster.supervisor import LocalServer\n"
        "print(LocalServer().start().unix_socket, flush=True); sys.stdin.read()"
    )
    with running([sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as parent:
        assert parent.stdout is not None
        path = Path(parent.stdout.readline().strip())
        assert path.exists()
        parent.kill()
    wait_until(lambda: not path.exists(), "the server to exit")
    path.parent.rmdir()


def test_fixtures_share_one_server_and_empty_it_for_each_test(pytester: pytest.Pytester) -> None:
    pytester.makeini('[pytest]\npycluster_settings =\n    maxmemory 30mb\n    requirepass "secret"\n')
    pytester.makepyfile(
        """
        import pytest
        import redis

        PIDS = set()

        @pytest.mark.parametrize("number", range(2))
        def test_it_is_empty(pycluster_server_url, number):
            client = redis.Redis.from_url(pycluster_server_url)
            assert client.dbsize() == 0
            assert client.set("key", number)
            PIDS.add(client.info("server")["process_id"])
            assert len(PIDS) == 1

        def test_what_is_set(pycluster_server, pycluster_session_server):
            assert pycluster_server is pycluster_session_server
            client = redis.Redis.from_url(pycluster_server.url)
            assert client.config_get("maxmemory") == {"maxmemory": str(30 << 20)}
        """
    )
    pytester.runpytest_subprocess("-p", "no:cacheprovider").assert_outcomes(passed=3)
