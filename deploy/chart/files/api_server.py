"""A minimal client of the Kubernetes API, for the pod's entry point and its preStop hook."""

import json
import os
import ssl
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import Any

TIMEOUT_S = 10


class ApiError(Exception):
    """The API server is unreachable, or has refused a request."""


def request(method: str, path: str, body: object = None) -> Any:
    """Send a request as the pod's service account. Return the reply, or None if the object does not exist.

    Raises:
        ApiError: the request failed.
    """
    if not {"SERVICE_ACCOUNT", "KUBERNETES_SERVICE_HOST"} <= os.environ.keys():
        raise ApiError("this pod has no access to the Kubernetes API; set rbac.create=true")
    account = Path(os.environ["SERVICE_ACCOUNT"])
    address = os.environ["KUBERNETES_SERVICE_HOST"], int(os.environ["KUBERNETES_SERVICE_PORT"])
    try:
        # This verifies the chain, the validity period and the address. `create_default_context` would also
        # reject a Kubernetes cluster's CA that lacks a key identifier, which its users cannot reissue.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(account / "ca.crt")
        headers = {
            "Authorization": f"Bearer {(account / 'token').read_text().strip()}",
            "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json",
        }
        with closing(HTTPSConnection(*address, timeout=TIMEOUT_S, context=context)) as connection:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            text = response.read().decode()
    except (OSError, HTTPException) as exc:
        raise ApiError(f"{method} {path} failed: {exc}") from exc
    if response.status == HTTPStatus.NOT_FOUND:
        return None
    if response.status >= HTTPStatus.MULTIPLE_CHOICES:
        raise ApiError(f"{method} {path} failed with status {response.status}: {text}")
    return json.loads(text)
