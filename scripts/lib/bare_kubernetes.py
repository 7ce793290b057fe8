"""A Kubernetes control plane without kubelets: API server, scheduler, and the pod and job controllers."""

import json
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import attrs

WAIT_TIMEOUT_S = 180
CONTROLLERS = "statefulset,disruption,job,cronjob,serviceaccount,persistentvolume-binder,garbagecollector"
ADDRESS = "127.0.0.1"


@attrs.frozen
class Kubernetes:
    """Runs `kubectl` and `helm` against the control plane."""

    config: Path

    def run(self, *args: str, text: str = "") -> subprocess.CompletedProcess[str]:
        """Run `kubectl` or `helm` with ``text`` as standard input."""
        args = (*args, f"--kubeconfig={self.config}")
        return subprocess.run(args, input=text, capture_output=True, text=True, check=False, timeout=60)

    def check_output(self, *args: str, text: str = "") -> str:
        """Run a command and return its output. Exits the program if the command fails."""
        completed = self.run(*args, text=text)
        if completed.returncode:
            raise SystemExit(f"{' '.join(args)}: {completed.stderr}")
        return completed.stdout

    def get(self, *args: str) -> Any:
        """Return an object or a list of objects from `kubectl get`."""
        return json.loads(self.check_output("kubectl", "get", *args, "--output=json"))

    def apply(self, *objects: dict[str, Any]) -> None:
        """Create or update objects with `kubectl apply`."""
        text = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
        self.check_output("kubectl", "apply", "--filename=-", text=text)


@contextmanager
def run_control_plane(directory: Path, port: int) -> Iterator[Kubernetes]:
    """Run the control plane, with its files in ``directory`` and five consecutive ports starting at
    ``port``.
    """
    store, peers, api, controllers, scheduler = (f"{port + index}" for index in range(5))
    key, tokens, config = directory / "key", directory / "tokens", directory / "config"
    subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True, capture_output=True)
    tokens.write_text("token,admin,admin,system:masters\n")
    cluster = {"server": f"https://{ADDRESS}:{api}", "insecure-skip-tls-verify": True}
    context = {
        "clusters": [{"name": "here", "cluster": cluster}],
        "users": [{"name": "admin", "user": {"token": "token"}}],
        "contexts": [{"name": "here", "context": {"cluster": "here", "user": "admin"}}],
        "current-context": "here",
    }
    config.write_text(json.dumps({"apiVersion": "v1", "kind": "Config", **context}))
    store_url, peer_url = f"http://{ADDRESS}:{store}", f"http://{ADDRESS}:{peers}"
    component_options = ("--leader-elect=false", f"--bind-address={ADDRESS}", f"--kubeconfig={config}")
    kubernetes = Kubernetes(config)
    with ExitStack() as stack:

        def start(name: str, *options: str) -> None:
            stack.enter_context(_run_process([name, *options], directory / f"{name}.log"))

        start(
            "etcd",
            f"--data-dir={directory / 'etcd'}",
            "--unsafe-no-fsync",
            f"--listen-client-urls={store_url}",
            f"--advertise-client-urls={store_url}",
            f"--listen-peer-urls={peer_url}",
            f"--initial-advertise-peer-urls={peer_url}",
            f"--initial-cluster=default={peer_url}",
        )
        start(
            "kube-apiserver",
            f"--etcd-servers={store_url}",
            f"--bind-address={ADDRESS}",
            f"--secure-port={api}",
            f"--cert-dir={directory / 'certificates'}",
            "--service-account-issuer=https://localhost",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            f"--token-auth-file={tokens}",
            "--authorization-mode=RBAC",
            "--service-cluster-ip-range=10.0.0.0/24",
        )
        wait_until(lambda: not kubernetes.run("kubectl", "get", "--raw=/readyz").returncode, "the API server")
        private_key = f"--service-account-private-key-file={key}"
        start(
            "kube-controller-manager",
            *component_options,
            f"--secure-port={controllers}",
            f"--controllers={CONTROLLERS}",
            private_key,
        )
        start("kube-scheduler", *component_options, f"--secure-port={scheduler}")
        yield kubernetes


def wait_until(condition: Callable[[], bool], what: str) -> None:
    """Poll until ``condition`` returns true. Exits the program after ``WAIT_TIMEOUT_S``."""
    end_s = time.monotonic() + WAIT_TIMEOUT_S
    while not condition():
        if time.monotonic() > end_s:
            raise SystemExit(f"timed out after {WAIT_TIMEOUT_S} s waiting for {what}")
        time.sleep(0.2)


@contextmanager
def _run_process(args: Sequence[str], log: Path) -> Iterator[None]:
    with log.open("w") as output:
        process = subprocess.Popen(args, stdout=output, stderr=output)
    try:
        yield
    finally:
        process.terminate()
        try:
            process.wait(10)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
