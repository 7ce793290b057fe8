"""`CLIENT PAUSE` at one host's port, as seen from every host."""

import pytest
from hosts.machines import Host, wait_for_replicas, wait_for_voters
from hosts.runbook import REDIS_PORT


@pytest.mark.extended
def test_write_pause_degrades_every_host(hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--redis-port", str(REDIS_PORT))
    second.join(first)
    third.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
    with third.client(REDIS_PORT, is_admin=True) as client:
        client.client_pause(600_000, all=False)
        reports = [each.cli.status() for each in hosts]
        client.client_unpause()
    for report in reports:
        affected = [each["affects"] for each in report["findings"] if each["kind"] == "paused"]
        assert (report["state"], affected) == ("degraded", [f"writes of port {REDIS_PORT}"])
    assert [each.cli.status()["state"] for each in hosts] == ["ok"] * 3
