"""Simulates the chart's pods by running their containers as processes in network namespaces."""

import base64
import os
import re
import signal
import subprocess
import sys
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Self

import attrs
import psutil
from support.chart import Objects
from support.waiting import wait_until

from pycluster.chaos.namespaces import Machine

STOP_TIMEOUT_S = 120
"""Longer than a pod takes to stop on any machine, and shorter than its termination grace period."""
ZONE_FIELD = "metadata.labels['topology.kubernetes.io/zone']"
JOB_UID_FIELD = "metadata.labels['batch.kubernetes.io/controller-uid']"
MEMORY_MIB = 1024


@attrs.frozen
class Container:
    """A container of a rendered Kubernetes object, simulated on a machine.

    Volumes are local folders, so their mount paths are rewritten wherever they occur.
    """

    name: str
    spec: Mapping[str, Any]
    folders: Mapping[str, Path]
    environment: Mapping[str, str]
    hosts_file: Path
    machine: Machine
    boot_prefix: tuple[str, ...] = ()

    @classmethod
    def make(cls, name: str, pod: Mapping[str, Any], objects: Objects, root: Path, machine: Machine) -> Self:
        """Create the single container of the pod `name`, with its volumes under `root`."""
        [spec] = pod["containers"]
        # Keep the names short because Unix socket paths are limited in length.
        own, shared = root / name.rpartition("-")[2], root / "shared"
        folders = {
            each["mountPath"]: (shared if each["name"] == "backups" else own) / each["name"]
            for each in spec.get("volumeMounts", ())
        }
        program = root / "bin" / "pycluster"
        if not program.exists():
            program.parent.mkdir(parents=True)
            program.write_text(f'#!/bin/sh\nexec {sys.executable} -m pycluster.supervisor "$@"\n')
            program.chmod(0o755)
        container = cls(name, spec, folders, {}, root / "hosts", machine)
        container.populate_volumes(pod, objects)
        # As in the image, `python3` can import pycluster.
        path = f"{program.parent}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        inherited = {key: value for key, value in os.environ.items() if not key.startswith("KUBERNETES_")}
        environment = {**inherited, "PATH": path}
        environment |= container._environment(objects)
        return attrs.evolve(container, environment=environment)

    def populate_volumes(self, pod: Mapping[str, Any], objects: Objects) -> None:
        """Create the volume folders and write the ConfigMap and Secret files. Other files are left
        unchanged.
        """
        volumes = {each["name"]: each for each in pod.get("volumes", ())}
        mounts = {each["name"]: self.folders[each["mountPath"]] for each in self.spec.get("volumeMounts", ())}
        for name, folder in mounts.items():
            folder.mkdir(parents=True, exist_ok=True)
            volume = volumes.get(name, {})
            files: Mapping[str, str] = {}
            if "configMap" in volume:
                files = objects["ConfigMap", volume["configMap"]["name"]]["data"]
            elif "projected" in volume:
                public, secret = volume["projected"]["sources"]
                files = objects["ConfigMap", public["configMap"]["name"]]["data"]
                files = {**files, **secret_values(objects, secret["secret"]["name"])}
            elif "secret" in volume:
                files = secret_values(objects, volume["secret"]["secretName"])
            for key, text in files.items():
                (folder / key).write_text(self.translate(text))

    def rebooted(self) -> Self:
        """Reboot the machine, and return the container for the new boot."""
        return attrs.evolve(self, boot_prefix=self.machine.reboot(self.folders["/data"]))

    def run(self) -> subprocess.Popen[bytes]:
        """Start the container's process in its own session, which gives it its own share of CPU time."""
        args = self._wrap_command([*self.spec["command"], *self.spec.get("args", ())])
        return subprocess.Popen(args, env=self.environment, start_new_session=True)

    @property
    def is_ready(self) -> bool:
        """Whether the readiness probe succeeds."""
        return self.probe().returncode == 0

    def probe(self) -> subprocess.CompletedProcess[str]:
        """Run the readiness probe, which prints the reason for a failure."""
        return self.execute(*self.spec["readinessProbe"]["exec"]["command"])

    def execute(self, *args: str) -> subprocess.CompletedProcess[str]:
        """Run a command in the container, as `kubectl exec` does."""
        return subprocess.run(
            self._wrap_command(args),
            env=self.environment,
            cwd=self.folders.get("/data"),
            capture_output=True,
            text=True,
            check=False,
            start_new_session=True,
        )

    def translate(self, text: str) -> str:
        """Replace the mount paths in `text` with the local volume folders."""
        if not self.folders:
            return text
        paths = "|".join(map(re.escape, self.folders))
        return re.sub(rf"(?<![\w/.-])({paths})(?![\w-])", lambda match: str(self.folders[match[1]]), text)

    def _environment(self, objects: Objects) -> dict[str, str]:
        found: dict[str, str] = {}
        for each in self.spec["env"]:
            source = each.get("valueFrom", {})
            if "secretKeyRef" in source:
                value = secret_values(objects, source["secretKeyRef"]["name"])[source["secretKeyRef"]["key"]]
            elif "resourceFieldRef" in source:
                value = str(MEMORY_MIB)
            elif "fieldRef" in source:
                fields = {
                    "metadata.name": self.name,
                    "spec.nodeName": f"machine-{self.name[-1]}",
                    ZONE_FIELD: f"zone-{self.name[-1]}",
                    JOB_UID_FIELD: str(uuid.uuid4()),
                }
                value = fields[source["fieldRef"]["fieldPath"]]
            else:
                value = re.sub(r"\$\((\w+)\)", lambda match: found[match[1]], each["value"])
            found[each["name"]] = self.translate(value)
        return found

    def _wrap_command(self, args: Sequence[str]) -> list[str]:
        """Wrap a command to run on the container's machine, with an /etc/hosts that resolves the pod
        names.
        """
        mount_hosts_file = 'mount --bind "$0" /etc/hosts && exec "$@"'
        inside = ["unshare", "--mount", "sh", "-c", mount_hosts_file, str(self.hosts_file)]
        return [*(self.boot_prefix or self.machine.command_prefix), *inside, *map(self.translate, args)]


def secret_values(objects: Objects, secret: str) -> dict[str, str]:
    """Return the decoded values of a rendered Secret."""
    found = objects["Secret", secret]
    encoded = {key: base64.b64decode(value).decode() for key, value in found.get("data", {}).items()}
    return {**encoded, **found.get("stringData", {})}


def make_pods(objects: Objects, root: Path, machines: Sequence[Machine]) -> tuple[Container, ...]:
    """Create the pods of the only StatefulSet, one per machine. The Service resolves to the last pod."""
    [(name, spec)] = [(name, each["spec"]) for (kind, name), each in objects.items() if kind == "StatefulSet"]
    pod, service = spec["template"]["spec"], spec["serviceName"]
    chosen = machines[: spec["replicas"]]
    lines = [
        f"{machine.address} {name}-{number}.{service}.default.svc\n" for number, machine in enumerate(chosen)
    ]
    root.mkdir(exist_ok=True)
    (root / "hosts").write_text("".join([*lines, f"{chosen[-1].address} {name}.default.svc\n"]))
    return tuple(
        Container.make(f"{name}-{number}", pod, objects, root, machine)
        for number, machine in enumerate(chosen)
    )


def start(pods: Sequence[Container]) -> list[subprocess.Popen[bytes]]:
    """Start pods concurrently and wait until they are ready."""
    processes = [pod.run() for pod in pods]
    for pod in pods:
        wait_until(lambda pod=pod: pod.is_ready, f"{pod.name} is ready")  # type: ignore[misc]
    return processes


def stop(*processes: subprocess.Popen[bytes]) -> None:
    """Stop containers concurrently with SIGTERM, as Kubernetes does."""
    for process in processes:
        if process.poll() is None:
            parent = psutil.Process(process.pid)
            # After a reboot, `nsenter` remains the container's parent, and forwards no signal.
            children = parent.children() if parent.name() == "nsenter" else []
            (children or [parent])[0].send_signal(signal.SIGTERM)
    for process in processes:
        process.wait(STOP_TIMEOUT_S)
