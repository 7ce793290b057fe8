"""The command line of ``scripts/bench memory``."""

import argparse
from pathlib import Path

from pycluster.bench.memory.contents import CONTENTS
from pycluster.bench.suite_runner import Suite, at_least
from pycluster.supervisor.configuration.memory import CACHE_POLICY_DEFAULT


def _change(text: str) -> str:
    if text != "all" and (text.count(":") != 1 or not set(text.split(":")) <= CONTENTS.keys()):
        raise argparse.ArgumentTypeError(f"{text}: expected OLD:NEW, with kinds from {', '.join(CONTENTS)}")
    return text


suite = Suite("memory", "Measure the memory and the time that a full cache needs.")

add = suite.add_part("machine", "machine:measure", "the peak memory of a cache that fills this machine")
add("--cache", default="80%", help="the size of the cache; twice as much disk space is needed")

add = suite.add_part("sync", "full_sync:measure", "a full sync through a file, relative to one in memory")
add("--megabytes", type=at_least(1), default=1_000, help="the size of the data")
add("--rounds", type=at_least(1), default=5)

add = suite.add_part("shift", "shift:measure", "the peak RSS of a full node while its contents change")
add("--rows", nargs="+", type=_change, metavar="OLD:NEW", help=f"`all`, or pairs of {', '.join(CONTENTS)}")
add("--servers", nargs="+", default=["pycluster", "valkey", "redis"], help="these names, or executables")
add("--megabytes", type=at_least(1), default=200, help="`maxmemory` in MiB")
add("--leave", choices=["eviction", "expiry", "deletion"], default="eviction", help="how old keys leave")
add("--policy", help=f"by default {CACHE_POLICY_DEFAULT} for pycluster, and allkeys-lru for its peers")
add("--replica", dest="has_replica", action="store_true", help="attach a replica, and measure it too")
add("--compression", action="store_true", help="switch on pycluster's `value-compression`")
add("--set", dest="settings", nargs="+", default=[], metavar="NAME=VALUE", help="settings for pycluster")

add = suite.add_part("soak", "soak:measure", "fail on an OOM kill or a failed write in a cgroup; needs root")
add("--minutes", type=float, default=30)
add("--megabytes", type=at_least(1), default=2_048, help="the cgroup's limit in MiB")
add("--cache", default="80%")
add("--turnover", type=float, default=75, help="the seconds in which one kind of content replaces another")
add("--pause", type=float, default=15, help="the seconds between two operations")
add("--port", type=int, help="the first of ten ports")
add("--logs", type=Path, help="a folder for the cluster's logs")

if __name__ == "__main__":
    suite.run()
