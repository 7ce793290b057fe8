"""The pre-upgrade hook: drain and remove the pods that a lower `replicas` is about to delete."""

import os
import socket
from collections.abc import Iterator
from pathlib import Path

BUS_PORT = 17000
MISSING_PODS_MAX = 3
"""A pod that is being rescheduled has no DNS record, so the search ends only after this many in a row."""


def main() -> None:
    """Exec `pycluster remove-host` for the surplus pods, if there are any."""
    if leaving := list(surplus_pods(int(os.environ["REPLICAS"]), declared_pods())):
        options = ["--via", f"{hostname(0)}:{BUS_PORT}", "--secret-file", os.environ["SECRET_FILE"]]
        for name in ("cert", "key", "ca-cert"):
            if path := os.environ.get(f"TLS_{name.upper().replace('-', '_')}"):
                options += [f"--tls-{name}-file", path]
        os.execvp("pycluster", ["pycluster", "remove-host", "--missing-ok", *options, *leaving])


def declared_pods() -> int:
    """Return `replicas` of the running release, or 0 if its ConfigMap does not exist."""
    path = Path(os.environ["DECLARED_FILE"])
    return int(path.read_text()) if path.exists() else 0


def surplus_pods(replicas: int, declared: int) -> Iterator[str]:
    """Yield the hostnames of the pods from ordinal `replicas` up to the highest that is declared or exists.

    A declared pod that is pending, or that `kubectl scale` has deleted, has no DNS record but may hold data.
    """
    yield from map(hostname, range(replicas, declared))
    first = ordinal = max(replicas, declared)
    while ordinal - first < MISSING_PODS_MAX:
        if exists(hostname(ordinal)):
            yield from map(hostname, range(first, ordinal + 1))
            first = ordinal + 1
        ordinal += 1


def hostname(ordinal: int) -> str:
    """Return the name that a pod announces to the cluster."""
    return os.environ["POD_HOSTS"].format(ordinal)


def exists(name: str) -> bool:
    """Return whether DNS has a record of a pod. A DNS failure raises an error, which fails the upgrade."""
    try:
        socket.getaddrinfo(name, BUS_PORT)
    except socket.gaierror as exc:
        if exc.errno in (socket.EAI_NONAME, socket.EAI_NODATA):
            return False
        raise
    return True


if __name__ == "__main__":
    main()
