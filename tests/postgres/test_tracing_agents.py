"""Runs `test_application_servers.py` under tracing agents, in a network namespace that has only loopback."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from support.extra_packages import install_packages

AGENTS = ("ddtrace", "newrelic", "elasticapm", "sentry_sdk", "opentelemetry")
REQUIREMENTS = (
    *("ddtrace==4.18.*", "newrelic==14.5.*", "elastic-apm==6.26.*", "sentry-sdk==3.1.*"),
    "opentelemetry-sdk==1.46.2",
    *(f"opentelemetry-instrumentation-{one}==0.67b2" for one in ("psycopg", "psycopg2", "threading")),
)
CASES_PATH = str(Path(__file__).with_name("agent_cases.py"))
SITES = (
    (None, "psycopg"),
    (None, "psycopg2"),
    ("gunicorn", "psycopg2"),
    ("gunicorn", "psycopg"),
    ("uvicorn", "psycopg"),
)
# The inner tests have their own timeouts.
pytestmark = [pytest.mark.usefixtures("postgres_programs"), pytest.mark.timeout(1_200)]


def in_network_namespace():
    """Return a command prefix, which is empty if the system has no network namespaces."""
    user = ["--user", "--map-current-user", "--keep-caps"] if os.geteuid() else []
    prefix = ["unshare", *user, "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    try:
        subprocess.run([*prefix, "true"], check=True, capture_output=True)
    except OSError, subprocess.CalledProcessError:
        return []
    return prefix


def run_sites(sites, rounds):
    packages = install_packages(*REQUIREMENTS)
    # As a namespace package, it would be mixed with the environment's other version.
    (packages / "opentelemetry/__init__.py").touch()
    cases = {"sites": sites, "rounds": rounds, "packages": str(packages)}
    program = [sys.executable, "-m", "pytest", "-q", "--tb=short", CASES_PATH]
    done = subprocess.run(
        [*in_network_namespace(), *program],
        env=os.environ | {"TEST_AGENTS": json.dumps(cases)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"{len(sites)} passed" in done.stdout


@pytest.mark.extended
def test_page_is_cached_behind_the_proxies_of_agents():
    sample = [("ddtrace", "psycopg"), ("elasticapm", "psycopg2")]
    run_sites([(agent, None, driver) for agent, driver in sample], rounds=0)


@pytest.mark.extended(reason="test_page_is_cached_behind_the_proxies_of_agents checks one page")
@pytest.mark.parametrize("agent", AGENTS)
def test_application_works_under_an_agent(agent):
    run_sites([(agent, *site) for site in SITES], rounds=3)
