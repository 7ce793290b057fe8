"""Replication between three hosts is blocked while their buses stay connected."""

from contextlib import ExitStack

import pytest
from hosts.machines import PORT, Host, blocked_replication, wait_for_replicas, wait_for_voters
from support.advice import advised_commands, wait_for_clean_report
from support.waiting import wait_until

from pycluster.chaos.namespaces import Lan

PLAIN_PORT = 6379


@pytest.mark.extended
def test_blocked_replication_triggers_failover_only_if_it_restores_writes(
    lan: Lan, hosts: tuple[Host, ...]
) -> None:
    first, second, third = hosts
    first.up(
        *("--nodes", "2", "--replicas", "0", "--plain-port", str(PLAIN_PORT)),
        *("--consistency", "acknowledged", "--ack-timeout", "1000"),
    )
    second.join(first)
    third.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
    first.set_once_writable("key", "acknowledged")
    assert first.connect(PLAIN_PORT).set("key", "plain")
    primaries = {shard.primary_id for shard in first.cluster_map.shards}

    with blocked_replication([second, third], first):
        with ExitStack() as stack:
            # No replica can reach another node, so no failover can help.
            stack.enter_context(blocked_replication([first, third], second))
            stack.enter_context(blocked_replication([first, second], third))
            assert "NOACK" in first.set("other", "unacknowledged")
            wait_until(
                lambda: all(len(host.cli.status()["waits"]) == len(primaries) for host in hosts),
                "the reports of all hosts",
            )
            status = third.cli.run("status")
            assert status.returncode == 1
            assert f"port {PLAIN_PORT}: cannot accept writes" in status.stdout
            assert f"allow connections to {first.machine.address}:{PORT}" in status.stdout
            assert {shard.primary_id for shard in first.cluster_map.shards} == primaries

        wait_until(
            lambda: primaries.isdisjoint(shard.primary_id for shard in first.cluster_map.shards),
            "the failovers",
        )
        second.cli.wait_until_healthy("the old primaries replicate")
        assert second.get("key") == "acknowledged"
        plain = second.connect(PLAIN_PORT)
        assert plain.get("key") == "plain"
        assert plain.set("key", "later")
        wait_until(lambda: "" in (second.set("key", "later"), third.set("key", "later")), "a write")
        # A failover is recorded after the new primary's first write, or a second later without one.
        wait_until(
            lambda: second.cli.succeed("history").count("unreachable") == len(primaries), "the history"
        )

    for host in hosts:
        host.machine.kill_all()
    assert first.cli.status()["state"] == "down"


@pytest.mark.extended("test_blocked_replication_triggers_failover_only_if_it_restores_writes")
def test_doctor_reports_blocked_replication_in_eventual_mode(hosts: tuple[Host, ...]) -> None:
    first, second = hosts[:2]
    first.up("--nodes", "1", "--replicas", "0")
    second.join(first)
    wait_for_replicas(first, 1)
    with blocked_replication([second], first):
        assert first.set("key", "unreplicated") == ""
        wait_until(lambda: bool(second.cli.status()["replication_stalls"]), "the stall")
        allow = f"remedy: allow connections from {second.machine.address} to {first.machine.address}:{PORT}"
        [restart] = advised_commands(first.cli, allow)
    second.cli.shell(f"{restart} --dir {second.cli.path}")
    wait_for_clean_report(first.cli)
    assert second.get("key") == "unreplicated"
