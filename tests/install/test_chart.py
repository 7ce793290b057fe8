"""The Helm chart: the objects it renders and the values it rejects. tests/hosts runs its pods."""

import base64
import itertools
import re
import socket
import subprocess
import tomllib
from pathlib import Path
from typing import Any

import pytest
import yaml
from support.chart import CHART, ROOT, Objects, environment, helm, render, render_error

AUTO = "cluster.enabled=true,cluster.placement=auto"
EVERYTHING = (
    "cluster.enabled=true,tls.enabled=true,tls.certManager.enabled=true,metrics.podMonitor.enabled=true,"
    "metrics.prometheusRule.enabled=true,backup.enabled=true,backup.restore=monday,networkPolicy.enabled=true,"
    "proxy.enabled=true,redisPort.enabled=true,cachePort.enabled=true,memcachedPort.enabled=true,"
    "follower.enabled=true,follower.existingSecret=shop,follower.tables={orders},rbac.readNodeZone=true"
)


@pytest.fixture(scope="module")
def everything() -> Objects:
    """A release with all optional features enabled."""
    return render("--set", EVERYTHING)


def test_helm_lint_passes() -> None:
    result = helm("lint", "--strict", str(CHART), "--set", EVERYTHING)
    assert result.returncode == 0, result.stdout


def test_readiness_probe_prints_the_reason_and_the_findings(everything: Objects) -> None:
    container = everything["StatefulSet", "pycluster"]["spec"]["template"]["spec"]["containers"][0]
    *shell, script = container["readinessProbe"]["exec"]["command"]
    body = b"the reason\nwarning: a finding\n"
    with socket.create_server(("127.0.0.1", 0)) as listener:
        script = script.replace("9121", str(listener.getsockname()[1]))
        with (
            subprocess.Popen([*shell, script], stdout=subprocess.PIPE) as probe,
            listener.accept()[0] as peer,
        ):
            peer.sendall(b"HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\n\r\n" + body)
            peer.shutdown(socket.SHUT_WR)
            assert (probe.communicate()[0], probe.returncode) == (body, 1)


def test_references_between_objects_resolve(everything: Objects) -> None:
    external = {("Secret", "pycluster-tls"), ("Secret", "pycluster-authority"), ("Secret", "shop")}
    existing = {*everything, *external}
    for found in everything.values():
        for kind, name in references(found):
            assert (kind, name) in existing, f"{found['kind']} refers to missing {kind} {name}"
    spec = everything["StatefulSet", "pycluster"]["spec"]
    labels = spec["template"]["metadata"]["labels"]
    for kind, name in (("Service", "pycluster"), ("Service", spec["serviceName"])):
        assert everything[kind, name]["spec"]["selector"].items() <= labels.items()
    ports = {each["name"] for each in spec["template"]["spec"]["containers"][0]["ports"]}
    services = [found for (kind, _), found in everything.items() if kind == "Service"]
    assert {port["targetPort"] for each in services for port in each["spec"]["ports"]} <= ports


def references(found: Any) -> list[tuple[str, str]]:
    """Return the Secrets, ConfigMaps and PersistentVolumeClaims that an object refers to."""
    if isinstance(found, list):
        return list(itertools.chain.from_iterable(map(references, found)))
    if not isinstance(found, dict):
        return []
    names = [("Secret", found["secretName"])] if "secretName" in found else []
    kinds = {"secretKeyRef": "Secret", "configMap": "ConfigMap"}
    names += [(kind, found[key]["name"]) for key, kind in kinds.items() if key in found]
    names += [("PersistentVolumeClaim", found["claimName"])] if "claimName" in found else []
    return names + references(list(found.values()))


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ("persistance.size=1Gi", "persistance"),
        ("persistence.sizes=1Gi", "sizes"),
        ("replicas=three", "/replicas"),
        ("maxmemoryPolicy=allkeys-lur", "maxmemoryPolicy"),
        ("resources.limits.memory=4GB", "/resources/limits/memory"),
        ("backup.resources.requests.cpu=1core", "/backup/resources/requests/cpu"),
        ("maxmemory=20gb", "maxmemory: 20gb does not fit into resources.limits.memory, which is 1Gi"),
        ("maxmemory=2GiB,resources.limits.memory=2.1G", "maxmemory: 2GiB does not fit"),
        ("maxmemory=2GB,resources.limits.memory=2.1G", "maxmemory: 2GB does not fit"),
        ("cachePort.enabled=true", "cachePort: there are no shards to serve"),
        ("proxy.enabled=true", "proxy: there are no shards to serve"),
        ("proxy.enabled=true,proxy.target=plain,proxy.port=6379", "proxy.port must differ from service.port"),
        ("persistence.enabled=false", "persistence: a pod needs a volume"),
        (
            "extraConfig=maxmemory-policy allkeys-lru",
            "maxmemory-policy cannot be set here: use the chart value maxmemoryPolicy",
        ),
        ("auth.aclUsers.default=null", "auth: without a user `default`"),
        ("backup.lost.slots=0-100", "backup.lost.slots: there are no shards"),
        ("rbac.create=false,rbac.readNodeZone=true", "requires rbac.create"),
        (f"{AUTO},cluster.replicasPerShard=0,extraConfig=consistency acknowledged", "too few replicas"),
        ("tls.enabled=true", "tls: the certificate is missing"),
    ],
)
def test_invalid_values_are_rejected_with_the_reason(values: str, reason: str) -> None:
    assert reason in render_error("--set", values)


@pytest.mark.parametrize("limit", ["2.2G", "3e9", "3000000000", "null"])
def test_a_maxmemory_below_the_limit_is_accepted(limit: str) -> None:
    assert render("--set", f"maxmemory=2gb,resources.limits.memory={limit}")


@pytest.mark.parametrize(
    ("values", "option"),
    [
        ("cluster.enabled=true,proxy.transactions=per-shard", "6380,transactions=per-shard,timeout=5"),
        ("proxy.target=plain,proxy.timeout=10", "6380=6379,timeout=10"),
    ],
)
def test_proxy_values_become_the_proxy_port_option(values: str, option: str) -> None:
    objects = render("--set", f"proxy.enabled=true,proxy.port=16380,{values}")
    [container] = objects["StatefulSet", "pycluster"]["spec"]["template"]["spec"]["containers"]
    assert {"name": "PROXY_PORT", "value": option} in container["env"]
    assert {"name": "proxy", "containerPort": 6380} in container["ports"]
    ports = objects["Service", "pycluster"]["spec"]["ports"]
    assert {"name": "proxy", "port": 16380, "targetPort": "proxy"} in ports


def test_cache_and_memcached_ports_have_a_service_and_a_certificate_name_each(everything: Objects) -> None:
    for name, port in (("cache", 6380), ("memcached", 11211)):
        ports = everything["Service", f"pycluster-{name}"]["spec"]["ports"]
        assert ports == [{"name": name, "port": port, "targetPort": name}]
        assert f"pycluster-{name}.default.svc" in everything["Certificate", "pycluster"]["spec"]["dnsNames"]
        assert {"port": name} in everything["NetworkPolicy", "pycluster"]["spec"]["ingress"][0]["ports"]
    assert [name for kind, name in render() if kind == "Service"] == ["pycluster", "pycluster-pods"]


def test_schema_lists_the_same_eviction_policies_as_the_engine() -> None:
    settings = (ROOT / "docs/reference/settings.md").read_text().splitlines()
    row = next(line for line in settings if line.startswith("| `maxmemory-policy` |"))
    schema = yaml.safe_load((CHART / "values.schema.json").read_text())
    assert set(schema["properties"]["maxmemoryPolicy"]["enum"]) == set(row.split("|")[4].strip().split(", "))


def test_alert_rules_and_versions_match_the_project(everything: Objects) -> None:
    rules = (ROOT / "deploy" / "grafana" / "alerts.yml").read_text()
    assert (CHART / "files" / "alerts.yml").read_text() == rules, (
        "copy deploy/grafana/alerts.yml to the chart"
    )
    assert everything["PrometheusRule", "pycluster"]["spec"] == yaml.safe_load(rules)
    version = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert (chart["version"], chart["appVersion"]) == (version, version)


@pytest.mark.parametrize(
    ("given", "missing"),
    [
        ("hosts.existingSecret=own", "auth.usersExistingSecret"),
        ("auth.aclUsers.default.password=own", "hosts.existingSecret"),
    ],
)
def test_render_without_kubernetes_generates_no_secret(given: str, missing: str) -> None:
    values = f"allowNewSecrets=false,{given}"
    assert f"{missing}: this render cannot read" in render_error("--set", values)
    assert render("--set", f"{values},{missing}=own") == render("--set", f"{values},{missing}=own")


def test_users_get_the_given_password_or_a_random_one() -> None:
    users = "auth.aclUsers.default.password=a b/c,auth.aclUsers.reader.permissions=+@read ~*"
    secret = render("--set", users)["Secret", "pycluster"]["stringData"]
    assert secret["REDIS_URL"] == "redis://:a%20b%2Fc@pycluster.default.svc:6379"
    assert re.fullmatch(r"\w{32}", secret["reader"])


@pytest.mark.parametrize(
    ("values", "file"),
    [
        ("auth.aclConfig=user ada on >hunter2 ~* +get", "acl.conf"),
        ("auth.aclUsers.ada.permissions=>hunter2 ~* +get", "users.json"),
        ("extraConfig=appendonly yes\nTLS-KEY-FILE-PASS hunter2", "pycluster.conf"),
        ("extraConfig=masterauth hunter2", "pycluster.conf"),
    ],
)
def test_passwords_reach_the_pods_only_through_a_secret(values: str, file: str) -> None:
    objects = render("--set", values)
    assert [key for key, found in objects.items() if key[0] != "Secret" and "hunter2" in str(found)] == []
    public, secret = objects["ConfigMap", "pycluster"]["data"], objects["Secret", "pycluster-config"]["data"]
    assert b"hunter2" in base64.b64decode(secret[file])
    assert sorted([*public, *secret]) == [
        "acl.conf",
        "api_server.py",
        "pycluster.conf",
        "replicas",
        "start.py",
        "stop.py",
        "users.json",
    ]
    volumes = objects["StatefulSet", "pycluster"]["spec"]["template"]["spec"]["volumes"]
    sources = [{"configMap": {"name": "pycluster"}}, {"secret": {"name": "pycluster-config"}}]
    assert {"name": "config", "projected": {"sources": sources}} in volumes


def test_values_from_the_valkey_chart_are_accepted(tmp_path: Path) -> None:
    values = {
        "auth": {
            "enabled": True,
            "usersExistingSecret": "users",
            "aclUsers": {
                "default": {"permissions": "~* &* +@all"},
                "reader": {"permissions": "~* -@all +@read", "passwordKey": "reader-password"},
            },
        },
        "persistence": {"enabled": True, "size": "5Gi", "storageClass": "fast"},
        "resources": {"limits": {"memory": "2Gi"}},
        "extraConfig": "appendonly yes\n",
        "tls": {
            "enabled": True,
            "existingSecret": "tls",
            "serverPublicKey": "server.crt",
            "serverKey": "server.key",
        },
    }
    (tmp_path / "values.yaml").write_text(yaml.safe_dump(values))
    objects = render("--values", str(tmp_path / "values.yaml"))
    assert ("Secret", "pycluster") not in objects
    config = objects["ConfigMap", "pycluster"]["data"]["pycluster.conf"]
    assert {"appendonly yes", "tls-cert-file /tls/server.crt"} <= set(config.splitlines())
    [claim] = objects["StatefulSet", "pycluster"]["spec"]["volumeClaimTemplates"]
    assert claim["spec"]["storageClassName"] == "fast"


@pytest.mark.extended
@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ("extraConfig=# consistency acknowledged", "1"),
        ("cluster.replicasPerShard=0", "0"),
        ("extraConfig=consistency acknowledged", "2"),
        ('replicas=5,extraConfig=ack-replicas 2\n Consistency "acknowledged"', "3"),
        ("replicas=2,extraConfig=consistency acknowledged", "1"),
        ("cluster.replicasPerShard=1,extraConfig=consistency acknowledged", "1"),
    ],
)
def test_acknowledged_mode_defaults_to_a_replica_more_than_it_needs(values: str, expected: str) -> None:
    statefulset = render("--set", f"{AUTO},{values}")["StatefulSet", "pycluster"]
    assert environment(statefulset)["REPLICAS_PER_SHARD"] == expected


def test_pods_have_no_api_access_without_rbac() -> None:
    objects = render("--set", "rbac.create=false")
    assert not [kind for kind, _ in objects if "Role" in kind or kind == "ServiceAccount"]
    assert not objects["StatefulSet", "pycluster"]["spec"]["template"]["spec"]["automountServiceAccountToken"]


def test_own_zone_constraint_replaces_the_built_in_one() -> None:
    own = "topologySpreadConstraints[0].topologyKey=topology.kubernetes.io/zone"
    pod = render("--set", own)["StatefulSet", "pycluster"]["spec"]["template"]["spec"]
    assert pod["topologySpreadConstraints"][1:] == [{"topologyKey": "topology.kubernetes.io/zone"}]


def test_topology_spread_ignores_tainted_machines(everything: Objects) -> None:
    pod = everything["StatefulSet", "pycluster"]["spec"]["template"]["spec"]
    assert [each["nodeTaintsPolicy"] for each in pod["topologySpreadConstraints"]] == ["Honor", "Honor"]


@pytest.mark.extended
@pytest.mark.parametrize(
    ("values", "password"),
    [
        ("auth.enabled=true", {"name": "pycluster", "key": "default"}),
        ("auth.aclUsers.default.passwordKey=main", {"name": "pycluster", "key": "main"}),
        (
            "auth.usersExistingSecret=own,auth.aclUsers.default.passwordKey=main",
            {"name": "own", "key": "main"},
        ),
        ("auth.aclUsers.default=null,auth.aclConfig=user default on nopass ~* +@all", None),
    ],
)
def test_pod_monitor_and_backups_use_secret_keys_that_exist(values: str, password: Any) -> None:
    objects = render("--set", f"metrics.podMonitor.enabled=true,backup.enabled=true,{values}")
    objects = {**objects, ("Secret", "own"): {"stringData": {"main": "hunter2"}}}
    [endpoint] = objects["PodMonitor", "pycluster"]["spec"]["podMetricsEndpoints"]
    job = objects["CronJob", "pycluster-backup"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    used = [each["valueFrom"]["secretKeyRef"] for each in job["containers"][0]["env"] if "valueFrom" in each]
    if password is None:
        assert "basicAuth" not in endpoint
        assert used == []
        return
    assert used == [endpoint["basicAuth"]["password"]] == [password]
    assert objects["Secret", password["name"]]["stringData"][password["key"]]
    username = endpoint["basicAuth"]["username"]
    assert objects["Secret", username["name"]]["stringData"][username["key"]] == "default"


@pytest.mark.extended
@pytest.mark.parametrize("release", ["a" * 53, "a" * 48 + "--b", "shop.eu", "true"])
def test_names_and_labels_are_valid_for_any_release_name(release: str) -> None:
    objects = render("--set", f"{EVERYTHING},nameOverride={'n' * 70}", release=release)
    for (kind, name), found in objects.items():
        assert re.fullmatch(r"[a-z]([-a-z0-9]*[a-z0-9])?", name)
        assert len(name) <= (52 if kind in ("CronJob", "StatefulSet") else 63), f"{kind} {name}"
        assert found["metadata"]["labels"]["app.kubernetes.io/instance"] == release
        assert max(map(len, found["metadata"]["labels"].values())) <= 63


def test_short_release_name_is_not_truncated() -> None:
    assert ("CronJob", f"{'a' * 45}-backup") in render("--set", f"{EVERYTHING},fullnameOverride={'a' * 45}")


def emptied(values: Any, depth: int, overrides: dict[str, Any]) -> Any:
    """Return `values` with every key at this depth set to null, except for the values in `overrides`."""
    result = {}
    for key, value in values.items():
        if key in overrides:
            result[key] = (
                emptied(value, max(depth - 1, 1), overrides[key])
                if isinstance(value, dict)
                else overrides[key]
            )
        elif depth == 1:
            result[key] = None
        elif isinstance(value, dict):
            result[key] = emptied(value, depth - 1, {})
    return result


FEATURES = {
    "cluster": {"enabled": True},
    "tls": {"enabled": True, "certManager": {"enabled": True}},
    "metrics": {"podMonitor": {"enabled": True, "interval": "30s"}, "prometheusRule": {"enabled": True}},
    "backup": {"enabled": True},
}


@pytest.mark.extended
@pytest.mark.parametrize(("depth", "features"), [(1, {}), (2, {}), (1, FEATURES)])
def test_empty_values_keep_their_defaults(tmp_path: Path, depth: int, features: dict[str, Any]) -> None:
    def rendered(values: dict[str, Any]) -> str:
        (tmp_path / "values.yaml").write_text(yaml.safe_dump(values))
        objects = render("--values", str(tmp_path / "values.yaml"))
        # Remove the random passwords and their checksum.
        return re.sub(r"[A-Za-z0-9=]{32,}", "", str(objects))

    defaults = yaml.safe_load((CHART / "values.yaml").read_text())
    for removable in ("resources", "podSecurityContext", "securityContext"):
        del defaults[removable]
    assert rendered(emptied(defaults, depth, features)) == rendered(features)
