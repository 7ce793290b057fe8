"""The preStop hook: make a scale-down safe, whichever tool has requested it.

A pod that is deleted for good first drains its host. Kubernetes cannot cancel a deletion, so if the cluster
still needs the host, the pod scales the StatefulSet back up and returns with its volume. Pods that are
deleted together stop one at a time, from the highest ordinal down.

`helm upgrade` replaces this file in the running pods, so it must work with the Python and the modules of the
previous release's image.
"""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from api_server import ApiError, request

if TYPE_CHECKING:
    from pycluster.cluster.consensus.persistent_state import PersistentState

POLL_INTERVAL_S = 1.0
API_ATTEMPTS_MAX = 5
DRAIN_SHARE, WAIT_SHARE = 0.5, 0.75
"""The shares of the grace period after which the drain, and the wait for other pods, are abandoned. The rest
is for the switchover and the final snapshot.
"""


def main() -> None:
    """Return when this pod may receive SIGTERM."""
    started_s, grace_s = time.monotonic(), int(os.environ["GRACE_PERIOD_S"])
    name, _, number = os.environ["POD_NAME"].rpartition("-")
    pods, ordinal = StatefulSet(os.environ["NAMESPACE"], name), int(number)
    try:
        replicas, stopping = pods.replicas(), pods.stopping_above(ordinal)
    except ApiError as exc:
        print(f"{exc}; using `replicas` from the ConfigMap, which may be outdated", file=sys.stderr)
        replicas, stopping = int((Path(os.environ["CONFIG"]) / "replicas").read_text()), []
    if not replicas or not (Path(os.environ["DIRECTORY"]) / "cluster.json").exists():
        return
    if ordinal >= replicas and leave(pods, replicas, started_s + DRAIN_SHARE * grace_s):
        return
    while time.monotonic() < started_s + WAIT_SHARE * grace_s and any(map(pods.is_awaited, stopping)):
        time.sleep(POLL_INTERVAL_S)


@dataclass(frozen=True)
class StatefulSet:
    """This pod's StatefulSet in the Kubernetes API. The methods raise `ApiError`."""

    namespace: str
    name: str

    def replicas(self) -> int:
        """Return the desired number of pods, which is 0 if the StatefulSet has been deleted."""
        return int(self._scale().get("spec", {}).get("replicas", 0))

    def stopping_above(self, ordinal: int) -> list[int]:
        """Return the higher ordinals whose pods are being deleted, but still serve clients."""
        count = max(self._scale().get("status", {}).get("replicas", 0), self.replicas())
        pods = {each: self._pod(each) for each in range(ordinal + 1, count)}
        return [each for each, pod in pods.items() if pod and is_terminating(pod) and is_ready(pod)]

    def is_awaited(self, ordinal: int) -> bool:
        """Return whether a deleted pod is neither permanently removed nor ready again."""
        pod = self._pod(ordinal)
        return is_terminating(pod) or not is_ready(pod) if pod else ordinal < self.replicas()

    def scale_up(self, replicas: int) -> None:
        """Raise the number of pods to `replicas`, unless all pods are being stopped."""
        if 0 < self.replicas() < replicas:
            request_with_retries("PATCH", self._scale_path, {"spec": {"replicas": replicas}})

    def warn(self, reason: str, message: str) -> None:
        """Record an event, which `kubectl describe statefulset` shows."""
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        event = {
            "metadata": {"generateName": f"{self.name}-"},
            "involvedObject": {
                "apiVersion": "apps/v1",
                "kind": "StatefulSet",
                "namespace": self.namespace,
                "name": self.name,
                "uid": self._scale().get("metadata", {}).get("uid"),
            },
            "type": "Warning",
            "reason": reason,
            "message": message,
            "source": {"component": os.environ["POD_NAME"]},
            "firstTimestamp": now,
            "lastTimestamp": now,
        }
        request_with_retries("POST", f"/api/v1/namespaces/{self.namespace}/events", event)

    @property
    def _scale_path(self) -> str:
        return f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/{self.name}/scale"

    def _scale(self) -> Any:
        return request_with_retries("GET", self._scale_path) or {}

    def _pod(self, ordinal: int) -> Any:
        return request_with_retries("GET", f"/api/v1/namespaces/{self.namespace}/pods/{self.name}-{ordinal}")


def leave(pods: StatefulSet, replicas: int, deadline_s: float) -> bool:
    """Prepare the cluster to run with `replicas` pods. Return False if the scale-down had to be reverted."""
    from pycluster.cluster.map.fault_tolerance import effect_of_losing

    if has_left():
        return True
    cluster_map = load_state().committed_map
    ordinals = {host.host_id: ordinal_of(host.bus_host) for host in cluster_map.hosts}
    leaving = {host_id: each for host_id, each in ordinals.items() if each is not None and each >= replicas}
    if cluster_map.placement.is_auto:
        problem = drain(list(leaving), deadline_s)
    elif effect_of_losing(cluster_map, leaving.keys(), 0).is_tolerated:
        command = f"pycluster recover --lost {os.environ['POD_HOST']}"
        pods.warn("HostNotRemoved", f"run `{command}` in another pod, and delete the volume of this pod")
        return True
    else:
        problem = "the remaining pods would lack a quorum or an in-sync copy of a shard"
    if not problem:
        return True
    message = f"cannot scale down to {replicas}: {problem}"
    print(message, file=sys.stderr)
    pods.scale_up(max(leaving.values()) + 1)
    if cluster_map.placement.is_auto and subprocess.call(remove_host_command("--cancel", *leaving)):
        message += "; the drain may continue until you run `pycluster remove-host --cancel HOST`"
    pods.warn("ScaleDownReverted", message)
    return False


def drain(host_ids: Sequence[str], deadline_s: float) -> str:
    """Drain hosts until this pod's host has left the cluster. Return the reason if it has not."""
    with (
        tempfile.TemporaryFile("w+") as errors,
        subprocess.Popen(remove_host_command(*host_ids), stderr=errors) as command,
    ):
        while command.poll() is None and not has_left() and time.monotonic() < deadline_s:
            time.sleep(POLL_INTERVAL_S)
        status = command.poll()
        command.kill()
        if status == 0 or has_left():
            return ""
        if status is None:
            return "the drain needs more than half of terminationGracePeriodSeconds; raise that value first"
        errors.seek(0)
        return errors.read().strip().rpartition("\n")[2] or f"`remove-host` exited with status {status}"


def remove_host_command(*args: str) -> list[str]:
    return ["pycluster", "remove-host", "--missing-ok", "--dir", os.environ["DIRECTORY"], *args]


def has_left() -> bool:
    state = load_state()
    return state.host_id not in state.committed_map.hosts_by_id


def load_state() -> PersistentState:
    """Read the state of this pod's bus. Only a scale-down depends on the modules in the image."""
    from pycluster.supervisor.directory.bus_state import load_persistent_state
    from pycluster.supervisor.directory.layout import ClusterDirectory

    return load_persistent_state(ClusterDirectory(Path(os.environ["DIRECTORY"])))


def ordinal_of(hostname: str) -> int | None:
    """Return the ordinal of a pod of this StatefulSet, or None for any other host, such as a witness."""
    pod, _, domain = hostname.partition(".")
    return int(pod.rpartition("-")[2]) if domain == os.environ["POD_HOST"].partition(".")[2] else None


def is_terminating(pod: Any) -> bool:
    return "deletionTimestamp" in pod["metadata"]


def is_ready(pod: Any) -> bool:
    conditions = pod["status"].get("conditions", ())
    return any((each["type"], each["status"]) == ("Ready", "True") for each in conditions)


def request_with_retries(method: str, path: str, body: object = None) -> Any:
    """Send a request up to `API_ATTEMPTS_MAX` times, because the kubelet does not repeat a failed hook."""
    for _ in range(API_ATTEMPTS_MAX - 1):
        try:
            return request(method, path, body)
        except ApiError as exc:
            print(exc, file=sys.stderr)
            time.sleep(POLL_INTERVAL_S)
    return request(method, path, body)


if __name__ == "__main__":
    main()
