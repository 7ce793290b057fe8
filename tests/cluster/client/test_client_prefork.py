"""A pre-fork web server whose application creates and uses its client before the workers are forked."""

import os
import subprocess
import sys
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from client_servers.valkey import ValkeyCluster
from support.ports import free_port
from support.uwsgi import UWSGI, install_uwsgi
from support.waiting import WAIT_TIMEOUT_S, wait_until

APPLICATION = """
import os
from pycluster.client import Cluster

client = Cluster({host!r}, {port}, timeout_s=30, connect_timeout_s=30)
client.set("made", "before the fork")
node = client.primary_of("made")
parent_id = client.execute("CLIENT", "ID", node=node)

def app(environ, start):
    assert client.execute("CLIENT", "ID", node=node) != parent_id
    body = f"{{os.getpid()}} {{client.incr('prefork')}} {{client.get('made').decode()}}".encode()
    start("200 OK", [("Content-Length", str(len(body)))])
    return [body]
"""
SERVERS = {
    "gunicorn": "-m gunicorn --preload --workers 2 --bind 127.0.0.1:{port} webapp:app",
    "uwsgi": UWSGI + " --module webapp:app",
    "uwsgi-threads": UWSGI + " --threads 4 --module webapp:app",
}


@pytest.mark.extended
@pytest.mark.parametrize("name", SERVERS)
def test_workers_can_use_a_client_created_before_the_fork(
    name: str, tmp_path: Path, valkey_cluster: ValkeyCluster
) -> None:
    def fetch() -> tuple[str, int, str]:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}", timeout=WAIT_TIMEOUT_S) as reply:
            pid, count, made = reply.read().decode().split(" ", 2)
        return pid, int(count), made

    def responding_workers() -> set[str]:
        with ThreadPoolExecutor(8) as pool:
            pids.update(pool.map(lambda _: fetch()[0], range(16)))
        return pids

    host, cluster_port = valkey_cluster.address
    (tmp_path / "webapp.py").write_text(APPLICATION.format(host=host, port=cluster_port))
    port, pids = free_port(), set[str]()
    command = [sys.executable, *SERVERS[name].format(port=port).split()]
    # gunicorn creates a socket in the home directory.
    environment = {**os.environ, "HOME": str(tmp_path)}
    if "uwsgi" in name:
        environment["PYTHONPATH"] = install_uwsgi()
    with subprocess.Popen(command, cwd=tmp_path, env=environment) as server:
        try:
            wait_until(lambda: bool(fetch()), f"{name} to start")
            wait_until(lambda: len(responding_workers()) == 2, "both workers")
            responses = [fetch() for _ in range(20)]
            counts = [count for _pid, count, _made in responses]
            assert counts == list(range(counts[0], counts[0] + 20))
            assert {made for _pid, _count, made in responses} == {"before the fork"}
        finally:
            server.terminate()
