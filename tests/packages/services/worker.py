"""A worker that pops jobs from a list, locks per customer, and saves results by write-behind."""

import json
import os
import sys

from pycluster.client import Cluster, ClusterError
from pycluster.client.patterns import Cache, Lock, WriteBehind

cluster = Cluster.from_url(os.environ["CLUSTER"])
cache = Cache(cluster, prefix="worker:")
invoices: dict[str, int] = {}


@cache.cached(ttl=60)
def total(customer: str, amounts: tuple[int, ...]) -> int:
    return sum(amounts)


def save(changes: object) -> None:
    invoices.update({change.key: change.value for change in changes})  # type: ignore[attr-defined]


def work(jobs: int) -> None:
    """Process `jobs` jobs, retrying through cluster outages."""
    with WriteBehind(cache, "invoices", save, ttl=60, interval=0) as write_behind:
        done = 0
        while done < jobs:
            try:
                popped = cluster.blpop("jobs", timeout=1)
                if popped is None:
                    continue
                job = json.loads(popped[1])
                with Lock(cluster, f"customer:{job['customer']}", outage="allow"):
                    write_behind.set(job["customer"], total(job["customer"], tuple(job["amounts"])))
            except ClusterError as exc:
                print(f"again: {exc}", file=sys.stderr)
                continue
            done += 1
