"""Mocks of the Kubernetes API, for the `lookup` calls of the Helm chart and for its pods."""

import json
import ssl
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

KINDS = {
    "/api/v1": ("ConfigMap", "Pod", "Secret", "Service", "ServiceAccount", "PersistentVolumeClaim"),
    "/apis/batch/v1": ("Job", "CronJob"),
    "/apis/rbac.authorization.k8s.io/v1": ("Role", "RoleBinding"),
    "/apis/apps/v1": ("StatefulSet",),
    "/apis/policy/v1": ("PodDisruptionBudget",),
}
GROUPS = [
    {"name": name, "versions": [{"groupVersion": f"{name}/v1", "version": "v1"}]}
    for name in ("apps", "batch", "policy", "rbac.authorization.k8s.io")
]


@contextmanager
def existing(objects: Sequence[dict[str, Any]], folder: Path) -> Iterator[tuple[str, ...]]:
    """Serve `objects` in the namespace `default`; yields the options that make `helm template` use them."""
    pages: dict[str, Any] = {
        "/version": {"gitVersion": "v1.33.0", "major": "1", "minor": "33"},
        "/api": {"versions": ["v1"]},
        "/apis": {"groups": GROUPS},
        "/api/v1/namespaces/default/secrets": {
            "apiVersion": "v1",
            "kind": "SecretList",
            "items": [each for each in objects if each["kind"] == "Secret"],
        },
    }
    for prefix, kinds in KINDS.items():
        resources = [{"name": f"{kind.lower()}s", "kind": kind, "namespaced": True} for kind in kinds]
        pages[prefix] = {"groupVersion": prefix.split("/", 2)[2], "resources": resources}
        for each in objects:
            if each["kind"] in kinds:
                pages[f"{prefix}/namespaces/default/{each['kind'].lower()}s/{each['metadata']['name']}"] = (
                    each
                )

    with serve(lambda _method, path, _body: pages.get(path), "127.0.0.1") as port:
        config = {
            "clusters": [{"name": "mock", "cluster": {"server": f"http://127.0.0.1:{port}"}}],
            "contexts": [{"name": "mock", "context": {"cluster": "mock", "namespace": "default"}}],
            "current-context": "mock",
        }
        file = folder / "kubeconfig"
        file.write_text(json.dumps(config))
        yield "--dry-run=server", "--is-upgrade", "--disable-openapi-validation", f"--kubeconfig={file}"


@contextmanager
def serve(
    handle: Callable[[str, str, Any], Any], address: str, tls: ssl.SSLContext | None = None
) -> Iterator[int]:
    """Serve JSON and yield the port. `handle` receives the method, path and body; None means status 404."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "null")
            page = handle(self.command, self.path.partition("?")[0], body)
            self.send_response(404 if page is None else 200)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(page or {}).encode())

        do_PATCH = do_POST = do_GET  # noqa: N815

    with ThreadingHTTPServer((address, 0), Handler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
            thread.join()
