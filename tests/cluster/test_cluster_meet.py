"""Separately started nodes form a cluster with `CLUSTER MEET`, as redis-cli and other tools do it."""

import json
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import psutil
import pytest
import redis
from support.advice import wait_for_report, wait_until_resolved
from support.command_line import CommandLine, pycluster
from support.retries import NO_RETRY
from support.single_node import accepts_secret, legacy_secret, single_node_cluster
from support.tiers import RUN_ALL
from support.waiting import wait_until

from pycluster.runtime.member_login import INTERNAL_USER
from pycluster.supervisor.changes.checks.ports import find_free_port_range

PASSWORD = "a password"


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[list[tuple[Any, int, int]]]:
    """Two separate nodes, each as (client, port, bus port)."""
    port = find_free_port_range(4)
    with ExitStack() as stack:
        yield [
            (stack.enter_context(single_node_cluster(tmp_path, at, bus_port=at + 2)), at, at + 2)
            for at in (port, port + 1)
        ]


@pytest.mark.extended
def test_cluster_meet_joins_two_nodes_and_is_idempotent(nodes: list[tuple[Any, int, int]]) -> None:
    (first, port, bus_port), (second, _, _) = nodes
    assert first.execute_command("CLUSTER INFO")["cluster_slots_assigned"] == "0"
    assert second.execute_command("CLUSTER", "MEET", "127.0.0.1", port, bus_port) == "OK"
    wait_until(
        lambda: all(len(node.execute_command("CLUSTER NODES")) == 2 for node in (first, second)), "one"
    )
    assert second.execute_command("CLUSTER", "MEET", "127.0.0.1", port, bus_port) == "OK"


@pytest.mark.extended("test_cluster_meet_joins_two_nodes_and_is_idempotent")
def test_cluster_meet_reports_invalid_and_unreachable_addresses(nodes: list[tuple[Any, int, int]]) -> None:
    (first, port, _), _ = nodes
    for arguments, message in (
        (("127.0.0.1", "x"), "Invalid base port specified: x"),
        (("127.0.0.1", port, "x"), "Invalid bus port specified: x"),
        (("127.0.0.1", "0"), "Invalid node address specified: 127.0.0.1:0"),
        (("127.0.0.1", port, 1), "cannot reach a cluster bus at 127.0.0.1:1"),
    ):
        with pytest.raises(redis.ResponseError, match=message):
            first.execute_command("CLUSTER", "MEET", *arguments)


def secrets_in(directory: Path, port: int) -> dict[str, str]:
    config = json.loads((directory / f"cluster-{port}" / "cluster.json").read_text())
    return {name: config[name] for name in ("secret", "bus_secret")}


def test_internal_secret_cannot_be_derived_from_the_password(tmp_path: Path) -> None:
    port = find_free_port_range(2)
    with single_node_cluster(tmp_path, port, bus_port=port + 1) as node:
        for password in ("", PASSWORD):
            node.config_set("requirepass", password)
            for known in ("", PASSWORD):
                assert not accepts_secret(port, legacy_secret("node", known))
                with (
                    redis.Redis(port=port, retry=NO_RETRY) as unauthenticated,
                    pytest.raises(redis.AuthenticationError),
                ):
                    unauthenticated.execute_command("AUTH", INTERNAL_USER, legacy_secret("node", known))
        assert accepts_secret(port, secrets_in(tmp_path, port)["secret"])


@pytest.mark.extended(
    "test_internal_secret_cannot_be_derived_from_the_password, test_wrong_password_is_rejected and "
    "test_passwords_are_hidden_in_proc_cmdline_but_kept_in_argv"
)
def test_cluster_meet_requires_the_same_password(tmp_path: Path) -> None:
    port = find_free_port_range(6)
    with ExitStack() as stack:
        # Only a new interpreter has the node's arguments in its command line.
        first, second, other = (
            stack.enter_context(
                single_node_cluster(
                    tmp_path, port + at, bus_port=port + 3 + at, password=password, program=pycluster()
                )
            )
            for at, password in enumerate((PASSWORD, PASSWORD, "another"))
        )
        command_lines = [
            " ".join(process.info["cmdline"] or ()) for process in psutil.process_iter(["cmdline"])
        ]
        ours = [cmdline for cmdline in command_lines if str(tmp_path) in cmdline]
        assert len(ours) >= 3
        assert not any(PASSWORD in cmdline for cmdline in ours)
        with pytest.raises(redis.ResponseError, match="different password"):
            other.execute_command("CLUSTER", "MEET", "127.0.0.1", port, port + 3)
        assert second.execute_command("CLUSTER", "MEET", "127.0.0.1", port, port + 3) == "OK"
        assert secrets_in(tmp_path, port) == secrets_in(tmp_path, port + 1)
        wait_until(lambda: len(second.execute_command("CLUSTER NODES")) == 2, "the second node's view update")
        second.execute_command("CLUSTER", "REPLICATE", first.execute_command("CLUSTER", "MYID"))
        wait_until(
            lambda: second.info("replication").get("master_link_status") == "up", "the replication link"
        )


@pytest.mark.extended("test_hosts_agree_on_new_secrets_in_any_interleaving")
def test_guessable_secrets_are_rotated_at_startup(tmp_path: Path) -> None:
    port = find_free_port_range(4)

    def start(stack: ExitStack, at: int) -> Any:
        node = single_node_cluster(tmp_path, port + at, bus_port=port + 2 + at, password=PASSWORD)
        return stack.enter_context(node)

    with ExitStack() as stack:
        start(stack, 0)
        second = start(stack, 1)
        second.execute_command("CLUSTER", "MEET", "127.0.0.1", port, port + 2)
    weak = {"secret": legacy_secret("node", PASSWORD), "bus_secret": legacy_secret("bus", PASSWORD)}
    for at in range(2):
        file = tmp_path / f"cluster-{port + at}" / "cluster.json"
        config = json.loads(file.read_text()) | weak
        del config["takes_guests"]
        file.write_text(json.dumps(config))
    with ExitStack() as stack:
        cli, advice = CommandLine(tmp_path / f"cluster-{port}"), "restart every node with this release"
        start(stack, 0)
        if RUN_ALL:
            wait_for_report(cli, "doctor", lambda output: advice in output)
        start(stack, 1)
        wait_until(
            lambda: not any(accepts_secret(port + at, weak["secret"]) for at in range(2)),
            "the secret rotation",
        )
        wait_until(
            lambda: secrets_in(tmp_path, port) == secrets_in(tmp_path, port + 1),
            "agreement on the new secrets",
        )
        assert accepts_secret(port, secrets_in(tmp_path, port + 1)["secret"])
        if RUN_ALL:
            wait_until_resolved(cli, advice)
