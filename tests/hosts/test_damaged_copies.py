"""A shard whose copies on several hosts are all damaged returns by the advised repairs, in any order."""

import pytest
from hosts.machines import Host, running_witness, wait_for_replicas, wait_for_voters
from support.advice import advised_commands

from pycluster.chaos.hosts import kill


@pytest.mark.extended
def test_hosts_start_and_repair_their_copies_one_at_a_time(hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--appendonly", "yes")
    second.join(first)
    with running_witness(third, first):
        wait_for_voters(first, 3)
        wait_for_replicas(first, 1)
        with first.node() as node:
            for name in ("a", "b", "c"):
                node.set(name, f"job {name} ")
            assert node.waitaof(1, 1, 0) == [1, 1]
        kill(first, second)
        for host, job in ((first, b"job b "), (second, b"job c ")):
            for log in host.cli.path.glob("nodes/*/appendonlydir/*.incr.aof"):
                log.write_bytes(log.read_bytes().replace(job + b"\r\n", bytes(8)))
        # The first host may report either its damaged copy or the absent host.
        first.cli.run("up", "--detach")
        result = second.cli.run("up", "--detach")
        assert "affects reads and writes of 100 % of the sharded keys" in result.stdout, result
        outputs = []
        for host, status in ((first, 1), (second, 0)):
            problem = f"{host.cli.config.nodes[0].name}: cannot load its damaged"
            fix, restart = advised_commands(host.cli, problem, source="status")[-1].split(" && ")
            host.cli.shell(fix, stdin="y\n")
            outputs.append(host.cli.shell(restart, status=status))
        assert "its shard is DOWN and waits for a repair" in outputs[0]
        assert (second.get("b"), second.get("c")) == ("job b ", None)
