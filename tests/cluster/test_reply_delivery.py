"""A command that has run gets its complete reply when a planned step disconnects its client."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from support.command_line import CommandLine
from support.ports import free_port
from support.slow_client import LARGE_POP_REPLY, LARGE_VALUE, read_while_sending, start_request
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range

HOST = "127.0.0.1"


@pytest.mark.extended
def test_slow_clients_get_their_replies_through_a_restart_and_down(command_line: CommandLine) -> None:
    plain_port, memcached_port = free_port(), free_port()
    command_line.succeed(
        *("up", "--detach", "--nodes", "2", "--replicas", "1", "--port", str(find_free_port_range(4))),
        *("--plain-port", str(plain_port), "--memcached-port", f"{memcached_port}={plain_port}/0"),
    )
    item_reply = b"VALUE item 0 %d\r\n%s\r\nEND\r\n" % (len(LARGE_VALUE), LARGE_VALUE)
    with redis.Redis(port=plain_port) as client, ThreadPoolExecutor() as pool:
        client.rpush("jobs", LARGE_VALUE, LARGE_VALUE)
        client.set("item", LARGE_VALUE)
        wait_until(lambda: client.wait(1, 100) == 1, "replication")
        primary = client.info("server")["tcp_port"]
        with (
            start_request((HOST, plain_port), b"BRPOP jobs 0\r\nBRPOP jobs 0\r\n") as worker,
            start_request((HOST, memcached_port), b"get item\r\n") as reader,
        ):
            restart = pool.submit(command_line.succeed, "restart", str(primary))
            wait_until(lambda: client.info("server")["tcp_port"] != primary, "the switchover")
            assert read_while_sending(worker, len(LARGE_POP_REPLY)) == LARGE_POP_REPLY
            assert read_while_sending(reader, len(item_reply)) == item_reply
            # The second command was waiting behind the first reply, and must not run at the former primary.
            assert worker.recv(1) == b""
        restart.result()
        assert client.llen("jobs") == 1
        primary = client.info("server")["tcp_port"]
        with start_request((HOST, plain_port), b"BRPOP jobs 0\r\n") as worker:
            down = pool.submit(command_line.succeed, "down")
            wait_until(lambda: not _is_listening(primary), "the primary's exit")
            assert read_while_sending(worker, len(LARGE_POP_REPLY)) == LARGE_POP_REPLY
        down.result()


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0
