"""The pre-upgrade hook: drain and remove the pods that a lower `replicas` is about to delete.

`kubectl apply` creates the hook as an ordinary Job, after it has updated the ConfigMap. The Job then finds no
surplus pods, and the preStop hook drains them instead.
"""

import os
from pathlib import Path

BUS_PORT = 17000


def main() -> None:
    """Exec `pycluster remove-host` for the surplus pods, if there are any."""
    hostname = os.environ["POD_HOSTS"].format
    if leaving := list(map(hostname, range(int(os.environ["REPLICAS"]), current_pods()))):
        options = ["--via", f"{hostname(0)}:{BUS_PORT}", "--secret-file", os.environ["SECRET_FILE"]]
        for name in ("cert", "key", "ca-cert"):
            if path := os.environ.get(f"TLS_{name.upper().replace('-', '_')}"):
                options += [f"--tls-{name}-file", path]
        os.execvp("pycluster", ["pycluster", "remove-host", "--missing-ok", *options, *leaving])


def current_pods() -> int:
    """Return `replicas` of the running release or of its StatefulSet, whichever is higher."""
    path = Path(os.environ["DECLARED_FILE"])
    return max(int(path.read_text()) if path.exists() else 0, int(os.environ.get("SCALED_REPLICAS", "0")))


if __name__ == "__main__":
    main()
