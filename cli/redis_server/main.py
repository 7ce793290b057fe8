"""The ``pycluster-server`` entry point. Handles ``--version`` and ``--help`` without importing the server."""

import sys
from collections.abc import Sequence
from typing import NoReturn

from pycluster.node._engine import REDIS_VERSION
from pycluster.runtime.secret_settings import redact_command_line
lazy from pycluster.cli.redis_server.start import start

# Third-party test suites parse the version number and the first word.
VERSION = f"Redis server v={REDIS_VERSION} sha=00000000:0 malloc=libc bits=64 build=pycluster"

USAGE = """\
Usage: pycluster-server [/path/to/redis.conf] [options] [-]
       pycluster-server -              read the configuration from standard input
       pycluster-server -v, --version
       pycluster-server -h, --help

Run a standalone node as a drop-in for redis-server. Pass any redis.conf directive as --name value:

       pycluster-server --port 7777 --maxmemory 100mb --save ""
       pycluster-server /etc/redis/redis.conf --loglevel verbose
       pycluster-server --port 0 --unixsocket /tmp/redis.sock
"""


def main(args: Sequence[str] | None = None) -> NoReturn:
    """Run the server with the given arguments, by default those in ``sys.argv``."""
    redact_command_line()
    args = sys.argv[1:] if args is None else args
    if args and args[0] in ("-v", "--version"):
        print(VERSION)
        sys.exit(0)
    if args and args[0] in ("-h", "--help"):
        print(USAGE, end="")
        sys.exit(0)

    start(args)
