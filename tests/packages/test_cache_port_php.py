"""phpredis throws an exception for each refusal of a cache port, so PHP frameworks cannot miss one."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest
from packages.cache_port import REFUSED_COMMANDS
from proxy.clusters import connect

pytestmark = pytest.mark.extended

PROGRAM = Path(__file__).parent / "cache_backends/refusals.php"
PACKAGES = "php-cli php-redis php-illuminate-queue php-illuminate-redis php-symfony-cache"
REFUSAL = re.compile("^threw (REFUSED|CROSSSLOT) ", re.MULTILINE)


@pytest.fixture(scope="module")
def php(cache_port):
    libraries = ("Illuminate/Queue", "Illuminate/Redis", "Symfony/Component/Cache")
    probe = ["php", "-r", "new Redis();" + "".join(f"require '{name}/autoload.php';" for name in libraries)]
    if shutil.which("php") is None or subprocess.run(probe, capture_output=True, check=False).returncode:
        pytest.skip(f"a program or library is missing (Debian: apt install {PACKAGES})")

    def run(scenario):
        cache_port.cluster.flush()
        return subprocess.check_output(["php", PROGRAM, str(cache_port.port), scenario], text=True)

    return run


@pytest.mark.parametrize("commands", [*REFUSED_COMMANDS, "SELECT 20"])
def test_phpredis_throws_for_a_refused_command(php, commands):
    assert REFUSAL.search(php(commands))


@pytest.mark.parametrize("operation", ["push", "push with a hash tag", "later", "bulk", "pop", "funnel"])
def test_laravel_throws_instead_of_dropping_a_job(php, cache_port, operation):
    assert REFUSAL.search(php(f"laravel {operation}"))
    with connect(cache_port.port) as client:
        assert client.dbsize() == 0


def test_symfony_tag_aware_adapter_stores_nothing_if_any_key_can_be_evicted(php, cache_port):
    with connect(cache_port.port) as client:
        client.config_set("maxmemory-policy", "allkeys-s3fifo")
        try:
            assert php("symfony tags") == 'returned "not stored"'
        finally:
            client.config_set("maxmemory-policy", "noeviction")
    assert php("symfony tags") == 'returned "invalidated"'
