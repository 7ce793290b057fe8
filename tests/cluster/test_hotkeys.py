"""`hotkeys` lists the most accessed and the biggest keys of a cluster."""

import json
import math
import time
from base64 import b64decode
from collections.abc import Callable

import pytest
from support.command_line import CommandLine

from pycluster.client import Cluster


@pytest.mark.extended
def test_hotkeys_lists_the_hottest_and_the_biggest_key(
    up: Callable[..., int], command_line: CommandLine
) -> None:
    port = up(nodes=4, replicas=1)
    with Cluster("127.0.0.1", port) as cluster:
        cluster.mset({f"cold:{number}": number for number in range(500)})
        cluster.set(b"h\x00t\xff", "v")
        cluster.set("big", "x" * 200_000)
        start_s = time.monotonic()
        with cluster.pipeline() as pipeline:
            for _ in range(2_000):
                pipeline.get(b"h\x00t\xff")
            pipeline.execute()
        (hot,) = map(json.loads, command_line.succeed("hotkeys", "--json", "-n", "1").splitlines())
        assert (hot["key"], b64decode(hot["key_base64"])) == ("h\\x00t\\xff", b"h\x00t\xff")
        # The rate is an average over at least a second, of a count that decays with a time constant of 5 s.
        age_s = time.monotonic() - start_s
        assert hot["reads_per_s"] > 500 * math.exp(-age_s / 5) / max(age_s, 1)
        assert hot["owner"] in {str(node.port) for node in cluster.primaries}
        lines = command_line.succeed("hotkeys").splitlines()
        assert lines[0].split() == ["key", "reads/s", "writes/s", "size", "slot", "owner"]
        assert lines[1].startswith("h\\x00t\\xff  ")
        lines = command_line.succeed("hotkeys", "--big").splitlines()
        assert lines[1].split()[0] == "big"
        cluster.delete("big")
        assert "big" not in command_line.succeed("hotkeys", "--big")
