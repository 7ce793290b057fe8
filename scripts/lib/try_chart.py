"""Install the Helm chart into a Kubernetes control plane without kubelets, and check the resulting
objects.
"""

import base64
import shlex
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from bare_kubernetes import Kubernetes, running, wait_until

CHART = str(Path(__file__).parents[2] / "deploy" / "chart")
SHOP = "--namespace=shop"
EVERYTHING = (
    "cluster.enabled=true,tls.enabled=true,tls.certManager.enabled=true,metrics.podMonitor.enabled=true,"
    "metrics.prometheusRule.enabled=true,backup.enabled=true,backup.restore=monday,networkPolicy.enabled=true"
)
TEXT, TRUTH, TEXTS = {"type": "string"}, {"type": "boolean"}, {"type": "array", "items": {"type": "string"}}


def record(**properties: Any) -> dict[str, Any]:
    """Return the schema of an object with exactly these properties."""
    return {"type": "object", "properties": properties}


ISSUER = record(name=TEXT, kind=TEXT, group=TEXT)
SECRET_KEY = record(name=TEXT, key=TEXT)
FILE = record(secret=SECRET_KEY)
KEY = record(algorithm={"enum": ["RSA", "ECDSA"], **TEXT}, size={"type": "integer"}, rotationPolicy=TEXT)
ENDPOINT = record(
    port=TEXT,
    path=TEXT,
    interval=TEXT,
    honorLabels=TRUTH,
    scheme=TEXT,
    basicAuth=record(username=SECRET_KEY, password=SECRET_KEY),
    tlsConfig=record(serverName=TEXT, ca=FILE, cert=FILE, keySecret=SECRET_KEY),
)
ANYTHING = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
DEFINITIONS = {
    ("cert-manager.io", "v1", "Issuer"): record(selfSigned=record(), ca=record(secretName=TEXT)),
    ("cert-manager.io", "v1", "Certificate"): record(
        isCA=TRUTH,
        commonName=TEXT,
        secretName=TEXT,
        duration=TEXT,
        privateKey=KEY,
        usages=TEXTS,
        dnsNames=TEXTS,
        ipAddresses=TEXTS,
        issuerRef=ISSUER,
    ),
    ("monitoring.coreos.com", "v1", "PodMonitor"): record(
        selector=ANYTHING, podMetricsEndpoints={"type": "array", "items": ENDPOINT}
    ),
    ("monitoring.coreos.com", "v1", "PrometheusRule"): record(groups={"type": "array", "items": ANYTHING}),
}
"""The parts of the cert-manager and Prometheus Operator CRDs that the chart uses."""


def definition(group: str, version: str, kind: str, spec: dict[str, Any]) -> dict[str, Any]:
    """Return a CustomResourceDefinition."""
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": record(spec=spec)}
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


def machines(count: int) -> Iterable[dict[str, Any]]:
    """Yield fake Kubernetes nodes, and enough persistent volumes for the pods of two releases."""
    room = {"cpu": "8", "memory": "32Gi", "pods": "100"}
    conditions = [{"type": "Ready", "status": "True"}]
    for number in range(count):
        name = f"machine-{number}"
        labels = {"kubernetes.io/hostname": name}
        status = {"capacity": room, "allocatable": room, "conditions": conditions}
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


class Trial:
    """The test steps, in order. Each starts from the state that the previous one left."""

    def __init__(self, kubernetes: Kubernetes) -> None:
        self._it = kubernetes

    def prepare(self) -> None:
        """Create nodes, and a namespace that enforces the restricted Pod Security Standard."""
        self._it.apply(*machines(3))
        self._it.succeed("kubectl", "taint", "nodes", "--all", "node.kubernetes.io/not-ready-")
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self._it.apply(
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "labels": labels}},
            *(definition(*names, spec) for names, spec in DEFINITIONS.items()),
        )
        kinds = ",".join(kind for _, _, kind in DEFINITIONS)
        wait_until(lambda: not self._it.run("kubectl", "get", kinds).returncode, "the CRDs")

    def install(self) -> None:
        """A default install schedules three pods on three nodes."""
        self._helm("install", "pycluster")
        wait_until(lambda: len(set(self._places(SHOP))) == 3, "three pods on three nodes")

    def upgrade_nothing(self) -> None:
        """A no-op upgrade restarts no pod and keeps the secrets."""
        before, secrets = self._generation(), self._secrets()
        self._helm("upgrade", "pycluster", "--reset-values")
        assert (self._generation(), self._secrets()) == (before, secrets)

    def upgrade(self) -> None:
        """A new password and image, and a new memory limit, each update the pods once and keep the hosts'
        secret.
        """
        before, secrets = self._generation(), self._secrets()
        self._helm("upgrade", "pycluster", "--set", "auth.aclUsers.default.password=new,image.tag=v2")
        self._helm("upgrade", "pycluster", "--reuse-values", "--set", "resources.limits.memory=2Gi")
        after = self._secrets()
        assert self._generation() == before + 2
        assert after["pycluster"]["default"] == "new"
        assert after["pycluster-hosts"] == secrets["pycluster-hosts"]

    def enlarge(self) -> None:
        """A volume size change is rejected, and the commands in the error message make it possible."""
        size = ("--reuse-values", "--set", "persistence.size=16Gi")
        refused = self._it.run("helm", "upgrade", "pycluster", CHART, SHOP, *size)
        assert refused.returncode, "a volume size change was accepted"
        _, patch, delete, *_ = refused.stderr.splitlines()
        pods = self._it.get("pods", SHOP)["items"]
        # These volumes cannot be resized, so only check the text of the patch command.
        assert "patch pvc data-pycluster-$n" in patch, patch
        self._it.succeed(*shlex.split(delete))
        self._helm("upgrade", "pycluster", *size)
        assert {each["metadata"]["uid"] for each in self._it.get("pods", SHOP)["items"]} == {
            each["metadata"]["uid"] for each in pods
        }, "the pods were recreated"

    def install_again(self) -> None:
        """Reinstalling after an uninstall keeps the volumes and passwords."""
        secrets, claims = self._secrets(), self._claims()
        self._it.succeed("helm", "uninstall", "pycluster", SHOP)
        self._helm("install", "pycluster")
        assert (self._secrets(), self._claims()) == (secrets, claims)

    def begin_tls(self) -> None:
        """Enabling TLS on running pods is rejected unless plaintext remains allowed."""
        tls = ("--reuse-values", "--set", "tls.enabled=true,tls.existingSecret=mine")
        refused = self._it.run("helm", "upgrade", "pycluster", CHART, SHOP, *tls)
        assert "It takes three upgrades" in refused.stderr, refused.stderr
        self._helm("upgrade", "pycluster", *tls, "--set", "extraConfig=tls-cluster no\ntls-required no")
        refused = self._it.run(
            "helm", "upgrade", "pycluster", CHART, SHOP, "--reuse-values", "--set", "tls.enabled=false"
        )
        assert "keeps them" in refused.stderr, refused.stderr

    def install_everything(self) -> None:
        """A second release with every option enabled installs alongside the first."""
        self._helm("install", "all", "--set", EVERYTHING)
        endpoint = self._it.get("podmonitor", "all-pycluster", SHOP)["spec"]["podMetricsEndpoints"][0]
        assert endpoint["tlsConfig"]["ca"]["secret"]["name"] == "all-pycluster-tls"
        assert len(self._it.get("prometheusrule", "all-pycluster", SHOP)["spec"]["groups"]) == 1
        wait_until(lambda: len(self._it.get("pods", SHOP)["items"]) == 7, "the restore job's pod")

    def install_on_one_machine(self) -> None:
        """If only one node is eligible, all pods are scheduled on it."""
        self._helm("install", "one", "--set-string", r"nodeSelector.kubernetes\.io/hostname=machine-0")
        selector = ("--selector", "app.kubernetes.io/instance=one", SHOP)
        wait_until(lambda: len(self._places(*selector)) == 3, "three pods on one node")
        assert set(self._places(*selector)) == {"machine-0"}

    def apply_without_helm(self) -> None:
        """With user-supplied secrets, the output of `helm template` is deterministic and can be reapplied."""
        args = ("helm", "template", "plain", CHART, SHOP)
        own = ("--set", "auth.usersExistingSecret=own,hosts.existingSecret=own")
        text = self._it.succeed(*args, *own)
        assert text == self._it.succeed(*args, *own)
        self._it.succeed("kubectl", "apply", "--filename=-", SHOP, text=text)

    def _helm(self, what: str, release: str, *options: str) -> None:
        self._it.succeed("helm", what, release, CHART, SHOP, *options)

    def _places(self, *which: str) -> list[str]:
        """Return the node names of the pods that have been scheduled."""
        pods = self._it.get("pods", *which)["items"]
        return [each["spec"]["nodeName"] for each in pods if each["spec"].get("nodeName")]

    def _generation(self) -> int:
        return int(self._it.get("statefulset", "pycluster", SHOP)["metadata"]["generation"])

    def _claims(self) -> set[str]:
        return {each["metadata"]["uid"] for each in self._it.get("pvc", SHOP)["items"]}

    def _secrets(self) -> dict[str, dict[str, str]]:
        return {
            name: {
                key: base64.b64decode(value).decode()
                for key, value in self._it.get("secret", name, SHOP)["data"].items()
            }
            for name in ("pycluster", "pycluster-hosts")
        }


def main() -> None:
    """Run all steps."""
    with tempfile.TemporaryDirectory() as place, running(Path(place), int(sys.argv[1])) as kubernetes:
        trial = Trial(kubernetes)
        steps = [step for name, step in vars(Trial).items() if not name.startswith("_")]
        for step in steps:
            step(trial)
            print(f"ok: {step.__doc__}", flush=True)


if __name__ == "__main__":
    main()
