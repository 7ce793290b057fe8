"""The process that delays the frames between two zones: ``zone_link FIRST SECOND DELAY_MS``.

It prints a line when the link is up, and exits when its standard input closes.
"""

import os
import sys

from pycluster.bench.scale.priority import LINK_PRIORITY, set_priority
from pycluster.chaos.slow_link import SlowLink


def main() -> None:
    """Run the link between the interfaces that the arguments name."""
    first, second, delay_ms = sys.argv[1:]
    set_priority(os.getpid(), LINK_PRIORITY)
    link = SlowLink(first, second, int(delay_ms))
    print("up", flush=True)
    sys.stdin.read()
    link.close()


if __name__ == "__main__":
    main()
