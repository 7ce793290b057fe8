"""The client in several interpreters of one process, as when mod_wsgi serves several sites."""

import subprocess
import sys

from pycluster.chaos.matrix.invariants import ViolationError
from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.matrix.workloads.base import Circumstances, NoProgressError, Workload

INTERPRETERS = 2
TIMEOUT_S = 120
# The interpreters share the GIL, like those of mod_wsgi. Only private Python modules can create these.
_HOST_PROGRAM = f"""
import _interpreters, os, sys
for _ in range({INTERPRETERS}):
    if failure := _interpreters.run_string(_interpreters.create("legacy"), sys.argv[1]):
        sys.exit(failure.formatted)
os._exit(0)
"""
_SITE_PROGRAM = """
from pycluster.client import Cluster, ClusterError
try:
    with Cluster.from_url({url!r}, decode_responses=True) as cluster:
        pipeline = cluster.pipeline()
        for key in {keys!r}:
            pipeline.get(key)
        print(pipeline.execute(), [cluster.get(key) for key in {keys!r}], flush=True)
except ClusterError as error:
    print("error:", error, flush=True)
"""


class Interpreters(Workload):
    """Reads in each interpreter of a new process, which must return the values of the requested keys."""

    ports = frozenset({Port.NODE})
    events = frozenset({"restart-primary"})

    def prepare(self) -> None:
        self._client, self._keys = self.connect(), [f"{self.prefix}{number}" for number in range(3)]

    def step(self) -> None:
        self._client.mset({key: key for key in self._keys})

    def verify(self, circumstances: Circumstances) -> None:
        url = self.deployment.url(self.deployment.address(self.port), as_admin=False)
        site = _SITE_PROGRAM.format(url=url, keys=self._keys)
        argv = [sys.executable, "-c", _HOST_PROGRAM, site]
        completed = subprocess.run(argv, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
        lines = completed.stdout.splitlines()
        for line in lines:
            if line.startswith("error:"):
                raise NoProgressError(line)
            if line != f"{self._keys} {self._keys}":
                raise ViolationError(f"an interpreter read {line} from the keys {self._keys}")
        if len(lines) != INTERPRETERS:
            reason = completed.stderr.strip().rpartition("\n")[2]
            raise ViolationError(f"the client failed in interpreter {len(lines) + 1}: {reason}")
