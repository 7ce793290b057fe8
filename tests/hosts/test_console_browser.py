"""The console in a browser on another machine, for three hosts with TLS and a password."""

from itertools import count

import pytest
import redis
from hosts.checklist import PASSWORD
from hosts.machines import Host, wait_for_replicas, wait_for_voters
from hosts.runbook import REDIS_PORT
from support.console_page import PHONE_WIDTH, open_console

CONSOLE_PORT = 8080


@pytest.mark.extended
@pytest.mark.timeout(600)
def test_console_reports_another_hosts_full_port_and_its_loss(hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--redis-port", f"{REDIS_PORT},maxmemory=32mb")
    address = f"{second.machine.address}:{CONSOLE_PORT}"
    second.join(first, "--console-port", address)
    third.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
    with second.setup.client_machine.in_namespace(), open_console(f"https://{address}/") as page:
        page.log_in("wrong")
        page.wait_for("#login-error", "password is wrong")
        page.log_in(PASSWORD)
        page.wait_for("#state", "healthy")
        page.wait_for("#summary", "6 nodes (2 primaries), 0 clients")
        page.resize(PHONE_WIDTH)
        assert page.overflowing() == []

        with third.client(REDIS_PORT, is_admin=True) as client:
            with pytest.raises(redis.OutOfMemoryError):
                any(not client.set(f"large:{number}", b"x" * 5_000_000) for number in count())
            assert f"Remedy: on {first.machine.address}" in page.wait_for("#troubles", "with OOM")
            assert f"--dir {first.cli.path}" in page.text("#troubles code")
            assert [each.cli.status()["state"] for each in hosts] == ["degraded"] * 3
            assert (page.text("#state"), page.overflowing()) == ("degraded", [])
            client.flushall()
        page.wait_for("#state", "healthy")

        first.kill()
        page.wait_for("#troubles", "unreachable from the other hosts")
        assert "Writes may have been lost" in page.wait_for("#failovers", "was unreachable")
        assert (page.text("#state"), page.overflowing()) == ("degraded", [])
