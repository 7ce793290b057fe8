"""redisvl, unmodified. `scripts/tools/search-packages` runs these scenarios and those of larger packages.

redisvl does not install on Python 3.15, so it runs in that script's environment.
"""

import re
import subprocess

import pytest
from packages.plain_port import PlainPort
from packages.search.runner import TESTS, run_scenario

pytestmark = pytest.mark.extended

ENVIRONMENT = TESTS.parent / "build/search-packages"
RUN_EXAMPLE = """
import ast, sys
from support.documented_values import InsertChecks, check
source = sys.stdin.read()
exec(compile(ast.fix_missing_locations(InsertChecks(source).visit(ast.parse(source))), "example", "exec"))
"""


@pytest.fixture(scope="module")
def python():
    if not any(ENVIRONMENT.glob("lib/*/site-packages/redisvl")):
        pytest.skip("redisvl is not installed (scripts/test installs it with micromamba)")
    return str(ENVIRONMENT / "bin/python")


@pytest.mark.parametrize("scenario", ["indexes", "extensions"])
def test_scenario_continues_after_a_failover(python, server, failovers, scenario):
    def kill_primary():
        if isinstance(server, PlainPort) and next(failovers):
            server.kill_primary()

    assert run_scenario(python, f"redisvl_{scenario}", (server.port, kill_primary))


def test_example_of_the_guide_returns_the_value_in_its_comment(python, cache_port):
    page = (TESTS.parent / "docs/guides/semantic-caching.md").read_text()
    [embed] = re.findall(r"^def embed\(.*\n(?:    .*\n)+", page, re.M)
    [example] = re.findall(r"^```python\n(from redisvl.*?)^```", page, re.M | re.S)
    cache_port.cluster.flush()
    source = embed + example.replace(":6380", f":{cache_port.port}")
    subprocess.run([python, "-c", RUN_EXAMPLE], input=source, text=True, cwd=TESTS, check=True)
