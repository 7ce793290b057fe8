"""A process with a Django cache. It reads one JSON call per line, and prints the outcome of each."""

import json
import sys

from pycluster.client.errors import ClusterError, ProtocolError, UnexpectedReplyError, UsageError
from pycluster.client.patterns.django import ClusterCache


def serve(cache: ClusterCache) -> None:
    """Run calls until the input ends. Any failure but an explicit error terminates the process."""
    near = cache.near_cache
    for line in sys.stdin:
        method, *args = json.loads(line)
        try:
            outcome = {"result": getattr(cache, method)(*args), "copies": 0 if near is None else len(near)}
        except UsageError, ProtocolError, UnexpectedReplyError:
            raise
        except ClusterError as exc:
            outcome = {"error": repr(exc)}
        print(json.dumps(outcome), flush=True)


if __name__ == "__main__":
    serve(ClusterCache(*json.loads(sys.argv[1])))
