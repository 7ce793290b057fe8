"""The test that `test_tracing_agents.py` runs in a network namespace, with its own servers."""

import json
import os
import subprocess
import sys

import pytest
from support.cached_reads import MAX_LAG_S, ORDERS_SQL
from support.served_sites import SCHEMA_SQL, check_site, site_environment

CASES = json.loads(os.environ["TEST_AGENTS"])


@pytest.mark.parametrize(("agent", "server", "driver"), CASES["sites"])
def test_cache_adds_no_errors_and_no_stale_responses(database, tmp_path, agent, server, driver):
    if server:
        check_site(database, tmp_path, server, CASES["rounds"], driver, agent, CASES["packages"])
        return
    database.execute(ORDERS_SQL + SCHEMA_SQL)
    database.follow(args=("--schema=public",))
    options = {"driver": driver, "agent": agent, "lag": MAX_LAG_S}
    done = subprocess.run(
        [sys.executable, "-c", "import web_sites; web_sites.check_in_process()"],
        env=site_environment(database, tmp_path, options, CASES["packages"]),
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, "hook has failed" in done.stderr) == (0, False), done.stderr
