"""Simulates the StatefulSet controller, the kubelets and the API server for the pods of `hosts.pods`."""

import shutil
import ssl
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import attrs
from hosts.pods import Container, make_pods, stop
from support.certificates import Authority
from support.chart import Objects, render
from support.kubernetes_api import serve

from pycluster.chaos.local_host import load_persistent_state
from pycluster.chaos.namespaces import Machine
from pycluster.cluster.map.cluster_map import ClusterMap

PLAN_TIMEOUT_S = 300
"""The time for a pod to become ready, which may take several plans of automatic placement."""


@attrs.define
class Release:
    """A release that is deployed with `helm template | kubectl apply`. Pod `n` runs on machine `n`. As before
    Kubernetes 1.35, the pods have no zone label.

    Attributes:
        values: The `--set` options so far.
        objects: The applied objects, and the user's own Secrets.
        stops: For each pod that has received SIGTERM, its ordinal and the number of running pods.
    """

    root: Path
    machines: Sequence[Machine]
    api_environment: dict[str, str] = attrs.field(factory=dict)
    values: list[str] = attrs.field(factory=list)
    objects: Objects = attrs.field(factory=dict)
    replicas: int = 0
    pods: dict[int, Container] = attrs.field(factory=dict)
    events: list[Any] = attrs.field(factory=list)
    stops: list[tuple[int, int]] = attrs.field(factory=list)
    _templates: dict[int, Container] = attrs.field(factory=dict)
    _processes: dict[int, subprocess.Popen[bytes]] = attrs.field(factory=dict)
    _boot_prefixes: dict[int, tuple[str, ...]] = attrs.field(factory=dict)
    _terminating: set[int] = attrs.field(factory=set)

    def apply(self, values: str) -> None:
        """Apply changed values, scale and roll the pods as required, and wait until they are ready."""
        self.values += ["--set", values]
        key = "StatefulSet", "pycluster"
        before, self.objects = self.objects.get(key), {**self.objects, **render(*self.values)}
        spec, running = self.objects[key]["spec"], sorted(self.pods, reverse=True)
        self.replicas = spec["replicas"]
        # Surplus pods keep their DNS records while they terminate.
        named = {**self.objects, key: {"spec": {**spec, "replicas": max(self.replicas, len(running))}}}
        for ordinal, pod in enumerate(make_pods(named, self.root, self.machines)):
            self._templates[ordinal] = attrs.evolve(
                pod, environment={**pod.environment, **self.api_environment, "ZONE": ""}
            )
        self.delete(*(each for each in running if each >= self.replicas))
        self.start()
        self.wait_until_ready()
        if before and before["spec"]["template"] != spec["template"]:
            for ordinal in filter(self.pods.__contains__, running):
                self.delete(ordinal)
                self.wait_until_ready()

    def start(self) -> None:
        """Start the missing pods."""
        for ordinal in set(range(self.replicas)) - self.pods.keys():
            self._start(ordinal)

    def delete(self, *ordinals: int, while_down: Callable[[], object] = lambda: None) -> None:
        """Delete pods concurrently, with their preStop hooks, and start those again that are still wanted."""

        def replace(ordinal: int) -> None:
            pod = self.pods[ordinal]
            hook = pod.execute(*pod.spec["lifecycle"]["preStop"]["exec"]["command"])
            assert hook.returncode == 0, hook.stderr
            self.stops.append((ordinal, len(self._processes)))
            stop(self._processes.pop(ordinal))
            del self.pods[ordinal]
            self._terminating.remove(ordinal)
            while_down()
            if ordinal < self.replicas:
                self._start(ordinal)

        self._terminating.update(ordinals)
        with ThreadPoolExecutor(len(self.machines)) as pool:
            list(pool.map(replace, ordinals))

    def cut_power(self, *ordinals: int, loses_volume: bool = False) -> None:
        """Reboot the machines of these pods, without starting the pods."""
        with ThreadPoolExecutor(len(self.machines)) as pool:
            list(pool.map(lambda ordinal: self.machines[ordinal].kill_all(), ordinals))
        for ordinal in ordinals:
            self._processes.pop(ordinal).wait()
            pod = self.pods.pop(ordinal)
            self._boot_prefixes[ordinal] = pod.rebooted().boot_prefix
            if loses_volume:
                shutil.rmtree(pod.environment["DIRECTORY"])

    def wait_until_ready(self) -> None:
        """Wait until all pods are ready, and the disruption budget therefore allows an eviction."""
        probes = [pod.probe for pod in self.pods.values()]
        self.wait_until_resolved(
            lambda: [each.stdout + each.stderr for probe in probes * 2 if (each := probe()).returncode]
        )

    def wait_until_resolved(self, problem: Callable[[], object]) -> None:
        """Wait until `problem` returns a false value. Meanwhile, restart the containers that exit."""
        deadline_s = time.monotonic() + PLAN_TIMEOUT_S
        while found := problem():
            assert time.monotonic() < deadline_s, found
            for ordinal, process in self._processes.items():
                if process.poll() is not None:
                    self.machines[ordinal].kill_all()
                    self._start(ordinal)
            time.sleep(1)

    def run_job(self, job: Any) -> int:
        """Run a Job once, and return its exit status."""
        pod = job["spec"]["template"]["spec"]
        return Container.make("job", pod, self.objects, self.root, self.machines[0]).run().wait()

    def cluster_map(self, ordinal: int = 0) -> ClusterMap:
        return load_persistent_state(Path(self.pods[ordinal].environment["DIRECTORY"])).committed_map

    def handle_request(self, method: str, path: str, body: Any) -> Any:
        """Reply to a pod's request to the API server."""
        if path.endswith("/statefulsets/pycluster/scale"):
            if method == "PATCH":
                self.replicas = body["spec"]["replicas"]
            return {"spec": {"replicas": self.replicas}, "status": {"replicas": len(self.pods)}}
        if path.endswith("/events"):
            self.events.append(body)
            return body
        ordinal = int(path.rpartition("-")[2])
        if "/nodes/" in path:
            return {"metadata": {"labels": {"topology.kubernetes.io/zone": f"zone-{ordinal % 3}"}}}
        metadata = {"deletionTimestamp": "2030-01-01T00:00:00Z"} if ordinal in self._terminating else {}
        if (pod := self.pods.get(ordinal)) is None:
            return None
        return {
            "metadata": metadata,
            "status": {"conditions": [{"type": "Ready", "status": str(pod.is_ready)}]},
        }

    def _start(self, ordinal: int) -> None:
        prefix = self._boot_prefixes.get(ordinal, ())
        self.pods[ordinal] = attrs.evolve(self._templates[ordinal], boot_prefix=prefix)
        self._processes[ordinal] = self.pods[ordinal].run()


@contextmanager
def empty_release(root: Path, machines: Sequence[Machine]) -> Iterator[Release]:
    """Yield a release without pods, whose API server listens on the first machine."""
    release, address = Release(root, machines), machines[0].address
    account = root / "account"
    files = Authority.make(account).issue("api", hosts=f"IP:{address}")
    (account / "token").write_text("token")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(files["tls-cert-file"], files["tls-key-file"])
    with ExitStack() as stack:
        port = machines[0].run(lambda: stack.enter_context(serve(release.handle_request, address, tls)))
        stack.callback(lambda: release.cut_power(*release.pods))
        release.api_environment = {
            "SERVICE_ACCOUNT": str(account),
            "KUBERNETES_SERVICE_HOST": address,
            "KUBERNETES_SERVICE_PORT": str(port),
        }
        yield release
