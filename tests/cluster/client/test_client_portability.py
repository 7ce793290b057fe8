"""The client on other operating systems, in several interpreters of one process, and at exit."""

import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.certificates import make_certificate
from support.tcp_proxy import TcpProxy

from pycluster.client import Cluster
from pycluster.client.protocol import accelerator

PROGRAM = Path(__file__).parents[2] / "client_servers" / "every_feature.py"
OTHER_PYTHON = os.environ.get("PYCLUSTER_TEST_CLIENT_PYTHON")
"""The command for another system's Python, set by scripts/tools/try-windows."""

READ_KEYS = """
import sys
from pycluster.client import Cluster
with Cluster.from_url({url!r}, decode_responses=True, timeout_s=60, connect_timeout_s=30) as cluster:
    print(*cluster.pipeline().get("alice").get("bob").execute(), cluster.get("carol"), flush=True)
"""
EXIT_WITH_DAEMON_THREADS = """
import sys, threading, time
from pycluster.client import Cluster

class SlowExit:
    def __del__(self, sleep=time.sleep):
        sleep(0.3)  # the threads request the GIL while the interpreter is being finalized

def work(call):
    call()
    started.wait()
    while True:
        call()

cluster = Cluster.from_url(sys.argv[1], timeout_s=60, connect_timeout_s=30, pool_size_max=2)
calls = [
    lambda: cluster.blpop("empty", timeout=0.01),
    lambda: cluster.pipeline().blpop("empty", timeout=0.01).execute(),
    *[lambda: cluster.incr("counter")] * 8,
]
started = threading.Barrier(len(calls) + 1)
for call in calls:
    threading.Thread(target=work, args=(call,), daemon=True).start()
started.wait()
cluster.blpop("empty", timeout=0.05)
sys.slow_exit = SlowExit()
"""
REPETITIONS = {
    "subinterpreter": """
try:
    import _xxsubinterpreters as interpreters
    second = interpreters.create(isolated=False)
except ImportError:
    import _interpreters as interpreters
    second = interpreters.create("legacy")
interpreters.run_string(second, sys.argv[1])
interpreters.destroy(second)
""",
    "second import": """
for name in [name for name in sys.modules if name.startswith("pycluster")]:
    del sys.modules[name]
exec(sys.argv[1])
""",
    "reload": """
import importlib
importlib.reload(sys.modules["pycluster.client.protocol.resp"])
importlib.reload(sys.modules["pycluster.client.protocol.accelerator"])
exec(sys.argv[1])
""",
}


def run(*command: str | Path) -> tuple[str, str]:
    result = subprocess.run(command, input="", capture_output=True, text=True, timeout=200, check=False)
    return result.stdout, result.stderr


@pytest.fixture(scope="module")
def urls(pycluster_cluster, pycluster_session_server, tmp_path_factory) -> Iterator[list[str]]:
    """A cluster, and a standalone node behind TLS."""
    if shutil.which("openssl") is None:
        yield [pycluster_cluster.url]
        return
    certificate, key = make_certificate(tmp_path_factory.mktemp("tls"))
    with TcpProxy(pycluster_session_server.address, (certificate, key)) as proxy:
        yield [pycluster_cluster.url, f"rediss://{proxy.address}?ssl_cert_reqs=none"]


@pytest.mark.extended
@pytest.mark.parametrize(
    "system",
    ["native"]
    if OTHER_PYTHON
    else [
        pytest.param(
            "native",
            marks=pytest.mark.extended("test_client_calls_import_modules_only_while_forks_are_deferred"),
        ),
        "macos",
        "windows",
    ],
)
def test_every_feature_works_and_unclosed_clients_exit_silently(urls: list[str], system: str) -> None:
    python = shlex.split(OTHER_PYTHON) if OTHER_PYTHON else [sys.executable]
    output, errors = run(*python, PROGRAM, system, *urls)
    assert (output, errors) == ("done\n", ""), errors


@pytest.mark.extended
@pytest.mark.parametrize("repetition", REPETITIONS)
def test_client_that_is_loaded_twice_returns_the_right_replies(pycluster_cluster, repetition: str) -> None:
    with Cluster(*pycluster_cluster.address, timeout_s=60) as cluster:
        cluster.mset({"alice": "a", "bob": "b", "carol": "c"})
    host = f"import sys\nexec(sys.argv[1])\n{REPETITIONS[repetition]}"
    assert run(sys.executable, "-c", host, READ_KEYS.format(url=pycluster_cluster.url)) == ("a b c\n" * 2, "")


def test_process_exits_cleanly_while_daemon_threads_are_in_calls(urls: list[str]) -> None:
    for url in urls:
        command = [sys.executable, "-c", EXIT_WITH_DAEMON_THREADS, url]
        result = subprocess.run(command, capture_output=True, text=True, timeout=200, check=False)
        assert (result.returncode, result.stderr) == (0, "")


def test_subinterpreter_gets_the_accelerator_if_it_imports_the_client_first() -> None:
    program = "from pycluster.client.protocol import accelerator; print(accelerator.IS_NATIVE, flush=True)"
    host = f"import sys\n{REPETITIONS['subinterpreter']}\nexec(sys.argv[1])"
    assert run(sys.executable, "-c", host, program) == (f"{accelerator.IS_NATIVE}\nFalse\n", "")


def test_client_calls_import_modules_only_while_forks_are_deferred(urls: list[str]) -> None:
    by_name = [url.replace("127.0.0.1", "localhost") for url in urls]
    output, errors = run(sys.executable, PROGRAM.with_name("unguarded_imports.py"), "native", *by_name)
    assert (output, errors) == ("done\n", ""), output + errors
