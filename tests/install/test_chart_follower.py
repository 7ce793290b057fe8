"""The chart's PostgreSQL followers."""

from typing import Any

import pytest
from support.chart import Objects, render, render_error

pytestmark = pytest.mark.extended

ENABLED = ("--set", "follower.enabled=true,follower.existingSecret=shop")
FOLLOWER = (*ENABLED, "--set-json", 'follower.tables=["orders:id,user_id","plans"]')


def pod(objects: Objects) -> Any:
    return objects["Deployment", "pycluster-follower"]["spec"]["template"]


def test_release_has_no_follower_by_default() -> None:
    assert not [name for _kind, name in render() if "follower" in name]


def test_two_followers_overlap_and_read_their_passwords_from_secrets() -> None:
    objects = render(*FOLLOWER, "--set", "follower.replicasKey=standbys,follower.name=eu")
    deployment = objects["Deployment", "pycluster-follower"]["spec"]
    assert (deployment["replicas"], deployment["strategy"]["rollingUpdate"]["maxUnavailable"]) == (2, 0)
    [container] = pod(objects)["spec"]["containers"]
    assert container["args"][1:] == ["--name=eu", "--table=orders:id,user_id", "--table=plans"]
    assert {each["name"]: each["valueFrom"]["secretKeyRef"] for each in container["env"]} == {
        "PYCLUSTER_FOLLOW_DSN": {"name": "shop", "key": "dsn"},
        "PYCLUSTER_FOLLOW_REPLICAS": {"name": "shop", "key": "standbys"},
        "REDISCLI_AUTH": {"name": "pycluster", "key": "default"},
    }


def test_schemas_need_no_tables() -> None:
    [container] = pod(render(*ENABLED, "--set", "follower.schemas={public,eu}"))["spec"]["containers"]
    assert container["args"][1:] == ["--schema=public", "--schema=eu"]


@pytest.mark.parametrize(
    ("values", "url"),
    [
        ("cluster.enabled=false", "redis://pycluster.default.svc:6379"),
        ("cluster.enabled=true", "redis://pycluster.default.svc:7000"),
        ("cluster.enabled=true,follower.target=plain", "redis://pycluster.default.svc:6379"),
        (
            "tls.enabled=true,tls.existingSecret=own",
            "rediss://pycluster.default.svc:6379?ssl_ca_certs=/tls/ca.crt",
        ),
    ],
)
def test_followers_connect_to_the_keyspace_of_the_cached_values(values: str, url: str) -> None:
    spec = pod(render(*FOLLOWER, "--set", values, "--namespace", "default"))["spec"]
    assert spec["containers"][0]["args"][0] == f"--url={url}"
    secrets = [each["secret"]["secretName"] for each in spec.get("volumes", ())]
    assert secrets == (["own"] if "tls" in values else [])


def test_only_the_followers_own_objects_select_their_pods() -> None:
    objects = render(*FOLLOWER, "--set", "networkPolicy.enabled=true")
    labels, selecting = pod(objects)["metadata"]["labels"].items(), set()
    for key, found in objects.items():
        selector = found.get("spec", {}).get("selector") or found.get("spec", {}).get("podSelector")
        if selector and selector.get("matchLabels", selector).items() <= labels:
            selecting.add(key)
    kinds = ("Deployment", "PodDisruptionBudget", "NetworkPolicy")
    assert selecting == {(kind, "pycluster-follower") for kind in kinds}
    assert "ingress" not in objects["NetworkPolicy", "pycluster-follower"]["spec"]


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (("--set", "follower.enabled=true"), "set follower.existingSecret"),
        (ENABLED, "set follower.tables"),
        ((*FOLLOWER, "--set", "follower.target=cluster"), "set cluster.enabled=true"),
        ((*FOLLOWER, "--set", "follower.dsn=postgresql://db/shop"), "dsn"),
    ],
)
def test_incomplete_follower_values_are_rejected(args: tuple[str, ...], message: str) -> None:
    assert message in render_error(*args)
