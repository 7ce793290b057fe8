"""Install the Helm chart into a Kubernetes control plane without kubelets, and check the resulting
objects.
"""

import base64
import json
import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from bare_kubernetes import Kubernetes, run_control_plane, wait_until

CHART = str(Path(__file__).parents[2] / "deploy" / "chart")
NAMESPACE_OPTION = "--namespace=shop"
ALL_OPTIONS = (
    "cluster.enabled=true,tls.enabled=true,tls.certManager.enabled=true,metrics.podMonitor.enabled=true,"
    "metrics.prometheusRule.enabled=true,backup.enabled=true,backup.restore=monday,networkPolicy.enabled=true"
)
POD_REQUESTS = """
import start, stop
assert start.node_zone(has_cluster=False) == "zone-1"
pods = stop.StatefulSet("shop", "plain-pycluster")
assert (pods.replicas(), pods.stopping_above(0)) == (3, [])
assert pods.is_awaited(1) and not pods.is_awaited(9)
pods.scale_up(5)
pods.warn("ScaleDownReverted", "the data does not fit")
"""
STRING, BOOLEAN, STRINGS = (
    {"type": "string"},
    {"type": "boolean"},
    {"type": "array", "items": {"type": "string"}},
)


def object_schema(**properties: Any) -> dict[str, Any]:
    """Return the schema of an object with exactly these properties."""
    return {"type": "object", "properties": properties}


ISSUER_SCHEMA = object_schema(name=STRING, kind=STRING, group=STRING)
SECRET_KEY_SCHEMA = object_schema(name=STRING, key=STRING)
SECRET_FILE_SCHEMA = object_schema(secret=SECRET_KEY_SCHEMA)
PRIVATE_KEY_SCHEMA = object_schema(
    algorithm={"enum": ["RSA", "ECDSA"], **STRING}, size={"type": "integer"}, rotationPolicy=STRING
)
ENDPOINT_SCHEMA = object_schema(
    port=STRING,
    path=STRING,
    interval=STRING,
    honorLabels=BOOLEAN,
    scheme=STRING,
    basicAuth=object_schema(username=SECRET_KEY_SCHEMA, password=SECRET_KEY_SCHEMA),
    tlsConfig=object_schema(
        serverName=STRING, ca=SECRET_FILE_SCHEMA, cert=SECRET_FILE_SCHEMA, keySecret=SECRET_KEY_SCHEMA
    ),
)
ANY_OBJECT = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
CRDS = {
    ("cert-manager.io", "v1", "Issuer"): object_schema(
        selfSigned=object_schema(), ca=object_schema(secretName=STRING)
    ),
    ("cert-manager.io", "v1", "Certificate"): object_schema(
        isCA=BOOLEAN,
        commonName=STRING,
        secretName=STRING,
        duration=STRING,
        privateKey=PRIVATE_KEY_SCHEMA,
        usages=STRINGS,
        dnsNames=STRINGS,
        ipAddresses=STRINGS,
        issuerRef=ISSUER_SCHEMA,
    ),
    ("monitoring.coreos.com", "v1", "PodMonitor"): object_schema(
        selector=ANY_OBJECT, podMetricsEndpoints={"type": "array", "items": ENDPOINT_SCHEMA}
    ),
    ("monitoring.coreos.com", "v1", "PrometheusRule"): object_schema(
        groups={"type": "array", "items": ANY_OBJECT}
    ),
}
"""The parts of the cert-manager and Prometheus Operator CRDs that the chart uses."""


def crd(group: str, version: str, kind: str, spec: dict[str, Any]) -> dict[str, Any]:
    """Return a CustomResourceDefinition."""
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": object_schema(spec=spec)}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{group}"},
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural, "singular": kind.lower()},
            "versions": [{"name": version, "served": True, "storage": True, "schema": schema}],
        },
    }


def fake_nodes_and_volumes(count: int) -> Iterable[dict[str, Any]]:
    """Yield fake Kubernetes nodes, and enough persistent volumes for the pods of two releases."""
    capacity = {"cpu": "8", "memory": "32Gi", "pods": "100"}
    conditions = [{"type": "Ready", "status": "True"}]
    for number in range(count):
        name = f"machine-{number}"
        labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": f"zone-{number}"}
        status = {"capacity": capacity, "allocatable": capacity, "conditions": conditions}
        yield {
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": {"name": name, "labels": labels},
            "status": status,
        }
    for number in range(5 * count):
        spec = {
            "capacity": {"storage": "20Gi"},
            "accessModes": ["ReadWriteOnce"],
            "hostPath": {"path": "/none"},
        }
        metadata = {"name": f"volume-{number}"}
        yield {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}


class ChartTest:
    """The test steps, in order. Each starts from the state that the previous one left."""

    def __init__(self, kubernetes: Kubernetes) -> None:
        self._kubernetes = kubernetes

    def prepare(self) -> None:
        """Create nodes, and a namespace that enforces the restricted Pod Security Standard."""
        self._kubernetes.apply(*fake_nodes_and_volumes(3))
        self._kubernetes.check_output("kubectl", "taint", "nodes", "--all", "node.kubernetes.io/not-ready-")
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self._kubernetes.apply(
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "labels": labels}},
            *(crd(*names, spec) for names, spec in CRDS.items()),
        )
        kinds = ",".join(kind for _, _, kind in CRDS)
        wait_until(lambda: not self._kubernetes.run("kubectl", "get", kinds).returncode, "the CRDs")

    def install(self) -> None:
        """A default install schedules three pods on three nodes."""
        self._helm("install", "pycluster")
        wait_until(lambda: len(set(self._pod_nodes(NAMESPACE_OPTION))) == 3, "three pods on three nodes")

    def upgrade_noop(self) -> None:
        """A no-op upgrade restarts no pod and keeps the secrets."""
        before, secrets = self._statefulset_generation(), self._secrets()
        self._helm("upgrade", "pycluster", "--reset-values")
        assert (self._statefulset_generation(), self._secrets()) == (before, secrets)

    def upgrade(self) -> None:
        """A new password and image, and a new memory limit, each update the pods once and keep the hosts'
        secret.
        """
        before, secrets = self._statefulset_generation(), self._secrets()
        self._helm("upgrade", "pycluster", "--set", "auth.aclUsers.default.password=new,image.tag=v2")
        self._helm("upgrade", "pycluster", "--reuse-values", "--set", "resources.limits.memory=2Gi")
        after = self._secrets()
        assert self._statefulset_generation() == before + 2
        assert after["pycluster"]["default"] == "new"
        assert after["pycluster-hosts"] == secrets["pycluster-hosts"]

    def resize_volumes(self) -> None:
        """A volume size change is rejected, and the commands in the error message make the change
        possible.
        """
        size = ("--reuse-values", "--set", "persistence.size=16Gi")
        refused = self._kubernetes.run("helm", "upgrade", "pycluster", CHART, NAMESPACE_OPTION, *size)
        assert refused.returncode, "a volume size change was accepted"
        _, patch, delete, *_ = refused.stderr.splitlines()
        pods = self._kubernetes.get("pods", NAMESPACE_OPTION)["items"]
        # These volumes cannot be resized, so only check the text of the patch command.
        assert "patch pvc data-pycluster-$n" in patch, patch
        self._kubernetes.check_output(*shlex.split(delete))
        self._helm("upgrade", "pycluster", *size)
        assert {
            each["metadata"]["uid"] for each in self._kubernetes.get("pods", NAMESPACE_OPTION)["items"]
        } == {each["metadata"]["uid"] for each in pods}, "the pods were recreated"

    def reinstall(self) -> None:
        """Reinstalling after an uninstall keeps the volumes and passwords."""
        secrets, claims = self._secrets(), self._pvc_uids()
        self._kubernetes.check_output("helm", "uninstall", "pycluster", NAMESPACE_OPTION)
        self._helm("install", "pycluster")
        assert (self._secrets(), self._pvc_uids()) == (secrets, claims)

    def enable_tls(self) -> None:
        """Enabling TLS on running pods is rejected unless plaintext remains allowed."""
        tls = ("--reuse-values", "--set", "tls.enabled=true,tls.existingSecret=mine")
        refused = self._kubernetes.run("helm", "upgrade", "pycluster", CHART, NAMESPACE_OPTION, *tls)
        assert "It takes three upgrades" in refused.stderr, refused.stderr
        self._helm("upgrade", "pycluster", *tls, "--set", "extraConfig=tls-cluster no\ntls-required no")
        refused = self._kubernetes.run(
            "helm",
            "upgrade",
            "pycluster",
            CHART,
            NAMESPACE_OPTION,
            "--reuse-values",
            "--set",
            "tls.enabled=false",
        )
        assert "keeps them" in refused.stderr, refused.stderr

    def install_with_all_options(self) -> None:
        """A second release with every option enabled installs alongside the first."""
        self._helm("install", "all", "--set", ALL_OPTIONS)
        endpoint = self._kubernetes.get("podmonitor", "all-pycluster", NAMESPACE_OPTION)["spec"][
            "podMetricsEndpoints"
        ][0]
        assert endpoint["tlsConfig"]["ca"]["secret"]["name"] == "all-pycluster-tls"
        assert (
            len(self._kubernetes.get("prometheusrule", "all-pycluster", NAMESPACE_OPTION)["spec"]["groups"])
            == 1
        )
        wait_until(
            lambda: len(self._kubernetes.get("pods", NAMESPACE_OPTION)["items"]) == 7, "the restore job's pod"
        )

    def install_on_one_machine(self) -> None:
        """If only one node is eligible, all pods are scheduled on it."""
        self._helm("install", "one", "--set-string", r"nodeSelector.kubernetes\.io/hostname=machine-0")
        selector = ("--selector", "app.kubernetes.io/instance=one", NAMESPACE_OPTION)
        wait_until(lambda: len(self._pod_nodes(*selector)) == 3, "three pods on one node")
        assert set(self._pod_nodes(*selector)) == {"machine-0"}

    def apply_without_helm(self) -> None:
        """With user-supplied secrets, the output of `helm template` is deterministic and can be reapplied."""
        args = ("helm", "template", "plain", CHART, NAMESPACE_OPTION)
        own = ("--set", "auth.usersExistingSecret=own,hosts.existingSecret=own")
        text = self._kubernetes.check_output(*args, *own)
        assert text == self._kubernetes.check_output(*args, *own)
        self._kubernetes.check_output("kubectl", "apply", "--filename=-", NAMESPACE_OPTION, text=text)

    def reapply_jobs(self) -> None:
        """`kubectl apply` accepts changed values while the Jobs of earlier values exist."""
        values = (
            "auth.usersExistingSecret=own,hosts.existingSecret=own,rbac.readNodeZone=true,"
            "cluster.enabled=true,cluster.placement=auto,backup.enabled=true,backup.restore=monday"
        )
        for change in ("replicas=4", "replicas=3", "image.tag=v2"):
            args = ("helm", "template", "plain", CHART, NAMESPACE_OPTION, "--set", f"{values},{change}")
            text = self._kubernetes.check_output(*args)
            self._kubernetes.check_output("kubectl", "apply", "--filename=-", NAMESPACE_OPTION, text=text)

    def use_service_account(self) -> None:
        """A pod's service account can read its node's zone, revert a scale-down and report that."""
        name, folder = "plain-pycluster", self._kubernetes.config.parent
        token = self._kubernetes.check_output("kubectl", "create", "token", name, NAMESPACE_OPTION)
        (folder / "token").write_text(token)
        (folder / "ca.crt").write_text((folder / "certificates" / "apiserver.crt").read_text())
        server = urlsplit(json.loads(self._kubernetes.config.read_text())["clusters"][0]["cluster"]["server"])
        environment = os.environ | {
            "SERVICE_ACCOUNT": str(folder),
            "KUBERNETES_SERVICE_HOST": str(server.hostname),
            "KUBERNETES_SERVICE_PORT": str(server.port),
            "ZONE_NODE_NAME": "machine-1",
            "POD_NAME": f"{name}-0",
        }
        subprocess.run(
            [sys.executable, "-Bc", POD_REQUESTS], cwd=f"{CHART}/files", env=environment, check=True
        )
        assert self._kubernetes.get("statefulset", name, NAMESPACE_OPTION)["spec"]["replicas"] == 5
        described = self._kubernetes.check_output(
            "kubectl", "describe", "statefulset", name, NAMESPACE_OPTION
        )
        assert "ScaleDownReverted" in described, described

    def upgrade_after_kubectl_scale(self) -> None:
        """A scale-down that would conflict is rejected before its drain, and the printed command fixes it."""
        name = "scaled-pycluster"
        self._helm("install", "scaled", "--set", "cluster.enabled=true,cluster.placement=auto")
        scale = ("kubectl", "scale", "statefulset", name, NAMESPACE_OPTION, "--replicas=5")
        self._kubernetes.check_output(*scale)
        lower = ("--reuse-values", "--set", "replicas=4")
        refused = self._kubernetes.run("helm", "upgrade", "scaled", CHART, NAMESPACE_OPTION, *lower)
        assert "scaled outside Helm" in refused.stderr, refused.stderr
        self._kubernetes.check_output(*shlex.split(refused.stderr.splitlines()[1]))
        # Without a kubelet, the hook would never finish.
        self._helm("upgrade", "scaled", "--no-hooks", *lower)
        assert self._kubernetes.get("statefulset", name, NAMESPACE_OPTION)["spec"]["replicas"] == 4
        self._kubernetes.check_output(*scale)
        self._helm(
            "upgrade", "scaled", "--no-hooks", "--reuse-values", "--set=replicas=6", "--force-conflicts"
        )

    def wait_with_late_binding(self) -> None:
        """`helm install --wait` returns although the backup volume binds only for its first consumer."""
        *_, volume = fake_nodes_and_volumes(1)
        spec = {**volume["spec"], "storageClassName": "late"}
        self._kubernetes.apply(
            {
                "apiVersion": "storage.k8s.io/v1",
                "kind": "StorageClass",
                "metadata": {"name": "late"},
                "provisioner": "kubernetes.io/no-provisioner",
                "volumeBindingMode": "WaitForFirstConsumer",
            },
            *({**volume, "metadata": {"name": f"late-{number}"}, "spec": spec} for number in range(2)),
        )
        values = "replicas=1,backup.enabled=true,backup.storageClass=late,persistence.storageClass=late"
        with ThreadPoolExecutor() as pool:
            install = pool.submit(self._helm, "install", "late", "--wait", "--set", values)
            selector = ("--selector", "app.kubernetes.io/instance=late", NAMESPACE_OPTION)
            wait_until(lambda: len(self._pod_nodes(*selector)) == 2, "the pod and the Job")
            # Report the pod as ready, as its kubelet would.
            ready = {"type": "Ready", "status": "True", "lastTransitionTime": "2020-01-01T00:00:00Z"}
            patch = json.dumps({"status": {"phase": "Running", "conditions": [ready]}})
            pod = ("pod/late-pycluster-0", NAMESPACE_OPTION, "--subresource=status")
            self._kubernetes.check_output("kubectl", "patch", *pod, "--patch", patch)
            install.result()

    def _helm(self, action: str, release: str, *options: str) -> None:
        self._kubernetes.check_output("helm", action, release, CHART, NAMESPACE_OPTION, *options)

    def _pod_nodes(self, *selector: str) -> list[str]:
        """Return the node names of the pods that have been scheduled."""
        pods = self._kubernetes.get("pods", *selector)["items"]
        return [each["spec"]["nodeName"] for each in pods if each["spec"].get("nodeName")]

    def _statefulset_generation(self) -> int:
        return int(
            self._kubernetes.get("statefulset", "pycluster", NAMESPACE_OPTION)["metadata"]["generation"]
        )

    def _pvc_uids(self) -> set[str]:
        return {each["metadata"]["uid"] for each in self._kubernetes.get("pvc", NAMESPACE_OPTION)["items"]}

    def _secrets(self) -> dict[str, dict[str, str]]:
        return {
            name: {
                key: base64.b64decode(value).decode()
                for key, value in self._kubernetes.get("secret", name, NAMESPACE_OPTION)["data"].items()
            }
            for name in ("pycluster", "pycluster-hosts")
        }


def main() -> None:
    """Run all steps."""
    with (
        tempfile.TemporaryDirectory() as directory,
        run_control_plane(Path(directory), int(sys.argv[1])) as kubernetes,
    ):
        chart_test = ChartTest(kubernetes)
        steps = [step for name, step in vars(ChartTest).items() if not name.startswith("_")]
        for step in steps:
            step(chart_test)
            print(f"ok: {step.__doc__}", flush=True)


if __name__ == "__main__":
    main()
