"""A read-only mock of the Kubernetes API, for the `lookup` calls of the Helm chart."""

import json
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

KINDS = {
    "/api/v1": ("ConfigMap", "Pod", "Secret", "Service"),
    "/apis/apps/v1": ("StatefulSet",),
    "/apis/policy/v1": ("PodDisruptionBudget",),
}
GROUPS = [
    {"name": name, "versions": [{"groupVersion": f"{name}/v1", "version": "v1"}]}
    for name in ("apps", "policy")
]


@contextmanager
def existing(objects: Sequence[dict[str, Any]], folder: Path) -> Iterator[tuple[str, ...]]:
    """Serve `objects` in the namespace `default`; yields the options that make `helm template` use them."""
    pages: dict[str, Any] = {
        "/version": {"gitVersion": "v1.33.0", "major": "1", "minor": "33"},
        "/api": {"versions": ["v1"]},
        "/apis": {"groups": GROUPS},
    }
    for prefix, kinds in KINDS.items():
        resources = [{"name": f"{kind.lower()}s", "kind": kind, "namespaced": True} for kind in kinds]
        pages[prefix] = {"groupVersion": prefix.split("/", 2)[2], "resources": resources}
        for each in objects:
            if each["kind"] in kinds:
                pages[f"{prefix}/namespaces/default/{each['kind'].lower()}s/{each['metadata']['name']}"] = (
                    each
                )

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            page = pages.get(self.path.partition("?")[0])
            self.send_response(404 if page is None else 200)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(page or {}).encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        config = {
            "clusters": [{"name": "mock", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}],
            "contexts": [{"name": "mock", "context": {"cluster": "mock", "namespace": "default"}}],
            "current-context": "mock",
        }
        file = folder / "kubeconfig"
        file.write_text(json.dumps(config))
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield "--dry-run=server", "--is-upgrade", "--disable-openapi-validation", f"--kubeconfig={file}"
        finally:
            server.shutdown()
            thread.join()
