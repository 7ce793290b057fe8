"""Published messages reach subscribers on all hosts, and cross the network once per host."""

import json
import subprocess
from typing import Any

import psutil
import pytest
import redis
from hosts.machines import BUS_PORT, PORT, Host, wait_for_replicas
from support.processes import kill_process
from support.retries import NO_RETRY
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.chaos.namespaces import Machine

MESSAGE_BYTES = 200_000


@pytest.mark.extended("test_message_is_sent_only_once_per_host")
def test_published_messages_reach_subscribers_on_all_hosts(hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    first.up("--nodes", "1", "--replicas", "0")
    for host in (second, third):
        host.join(first)
    wait_for_replicas(first, 2)
    subscribers = []
    for host in hosts:
        subscribers.append(host.connect(PORT).pubsub())
        _subscribe(subscribers[-1].subscribe)
    for number, host in enumerate(hosts):
        host.connect(PORT).publish("news", f"from {number}")
    for subscriber in subscribers:
        received = {_next(subscriber)["data"] for _ in hosts}
        assert received == {f"from {number}" for number in range(3)}


@pytest.mark.extended
def test_message_is_sent_only_once_per_host(
    hosts: tuple[Host, ...],
) -> None:
    first, second, _ = hosts
    first.up("--nodes", "1", "--replicas", "0")
    second.join(first, "--nodes", "3")
    wait_for_replicas(first, 2)
    subscribers = [second.connect(PORT + index).pubsub() for index in range(3)]
    for subscriber in subscribers:
        _subscribe(subscriber.subscribe)
    # All three nodes are replicas of the only shard. One of them also subscribes to the shard channel.
    _subscribe(subscribers[-1].ssubscribe)
    publisher, connections_count = first.connect(PORT), _connections_to_buses(first.machine)
    sent_before = _sent_bytes(first.machine)
    texts = [f"{number}".ljust(MESSAGE_BYTES) for number in range(50)]
    for text in texts:
        publisher.publish("news", text)
        publisher.execute_command("SPUBLISH", "news", "for the shard")
    for subscriber in subscribers[:-1]:
        assert [_next(subscriber)["data"] for _ in texts] == texts
    both = [text for long in texts for text in (long, "for the shard")]
    assert [_next(subscribers[-1])["data"] for _ in both] == both
    sent = _sent_bytes(first.machine) - sent_before
    assert len(texts) * MESSAGE_BYTES < sent < 1.5 * len(texts) * MESSAGE_BYTES
    # One connection for bus messages and one for pub/sub.
    assert connections_count == _connections_to_buses(first.machine) == 2


@pytest.mark.extended
@pytest.mark.parametrize("fault", ["node", "bus", "power", "stop"])
def test_failure_on_the_publishers_host_disconnects_subscribers(hosts: tuple[Host, ...], fault: str) -> None:
    first, second, _ = hosts
    first.up("--nodes", "1", "--replicas", "0")
    second.join(first)
    wait_for_replicas(first, 1)
    publisher = second.connect(PORT, is_admin=True)
    with first.connect(PORT, retry=NO_RETRY).pubsub() as subscriber:
        _subscribe(subscriber.subscribe)
        publisher.publish("news", "before")
        assert _next(subscriber)["data"] == "before"
        if fault == "stop":
            second.stop()
            wait_until(lambda: _connections_to_buses(first.machine) == 0, "the end of the connections")
            first.connect(PORT).publish("news", "after")
            assert _next(subscriber)["data"] == "after"
            return
        if fault == "power":
            second.power_cut()
        else:
            node = psutil.Process(publisher.info("server")["process_id"])
            siblings = psutil.Process(node.ppid()).children()
            kill_process(
                node.pid
                if fault == "node"
                else next(it.pid for it in siblings if "bus" in " ".join(it.cmdline()))
            )
        with pytest.raises(redis.ConnectionError):
            _next(subscriber)


@pytest.mark.extended
def test_subscription_made_during_a_fault_is_closed_once_when_the_host_fails(hosts: tuple[Host, ...]) -> None:
    first, second, _ = hosts
    first.up("--nodes", "1", "--replicas", "0", "--cluster-node-timeout", "6000")
    second.join(first)
    wait_for_replicas(first, 1)
    with first.connect(PORT, retry=NO_RETRY).pubsub() as early:
        _subscribe(early.subscribe)
        second.machine.kill_all()
        with pytest.raises(redis.ConnectionError):
            _next(early)
    # The first host cannot tell whether the second host's node is still publishing.
    with first.connect(PORT, retry=NO_RETRY).pubsub() as during:
        during.subscribe("during")
        assert _next(during)["type"] == "subscribe"
        with pytest.raises(redis.ConnectionError):
            _next(during)
    with first.connect(PORT, retry=NO_RETRY).pubsub() as later:
        _subscribe(later.subscribe)
        assert later.get_message(timeout=4) is None
        first.connect(PORT).publish("news", "after")
        assert _next(later)["data"] == "after"


def _subscribe(subscribe: Any) -> None:
    """Subscribe and wait for the confirmation, after which all nodes know of the subscription."""
    subscribe("news")
    assert _next(subscribe.__self__)["type"] == subscribe.__name__


def _sent_bytes(machine: Machine) -> int:
    """Return the number of bytes that a machine has transmitted."""
    result = subprocess.run(
        [*machine.command_prefix, "ip", "-s", "-j", "link", "show", "dev", "eth0"],
        capture_output=True,
        check=True,
    )
    return int(json.loads(result.stdout)[0]["stats64"]["tx"]["bytes"])


def _connections_to_buses(machine: Machine) -> int:
    """Return the number of established connections from a machine to other machines' bus ports."""
    filters = ("state", "established", f"( dport = :{BUS_PORT} )")
    result = subprocess.run(
        [*machine.command_prefix, "ss", "-Htn", *filters], capture_output=True, check=True
    )
    return len(result.stdout.splitlines())


def _next(subscriber: Any) -> dict[str, Any]:
    message: dict[str, Any] | None = subscriber.get_message(timeout=WAIT_TIMEOUT_S)
    assert message is not None, "no message arrived"
    return message
