"""The connection instructions that `up` prints for each kind of client."""

import shlex
from collections.abc import Mapping

import attrs

from pycluster.supervisor.hints import memcached_address, plain_port_url, proxy_address, url_host
from pycluster.supervisor.monitoring.report.report import ClusterReport

_PYTHON_TLS_ARGUMENTS = {"cacert": "ssl_ca_certs", "cert": "ssl_certfile", "key": "ssl_keyfile"}
"""Maps redis-cli's TLS option names to the keyword arguments of the Python clients."""


@attrs.frozen(kw_only=True)
class Credentials:
    """The connection requirements for clients on this host.

    Attributes:
        needs_password: Whether clients must authenticate.
        tls_files: The TLS files from `client_files`; None without TLS.
        metrics_port: The port that serves /metrics; 0 if disabled.
    """

    needs_password: bool = False
    tls_files: Mapping[str, str] | None = None
    metrics_port: int = 0


def connection_instructions(report: ClusterReport, credentials: Credentials, cli_command: str) -> str:
    """Return copyable connection commands, starting with `cli_command`. The other commands prompt for the
    password, to keep it out of the output and shell history.
    """
    host, port = report.nodes[0].host, report.nodes[0].port
    client_host = "127.0.0.1" if host in ("0.0.0.0", "*") else "::1" if host == "::" else host
    host_option = "" if client_host == "127.0.0.1" else f"-h {client_host} "
    askpass, getpass, password = "", "", ""
    if credentials.needs_password:
        askpass, getpass, password = " --askpass", "from getpass import getpass; ", ", password=getpass()"
    tls_options, tls_arguments, files = "", "", credentials.tls_files
    if files is not None:
        tls_options = "".join([" --tls", *(f" --{name} {shlex.quote(path)}" for name, path in files.items())])
        tls_arguments = "".join(
            [", ssl=True", *(f", {_PYTHON_TLS_ARGUMENTS[name]}={files[name]!r}" for name in files)]
        )
    lines = [
        f"connect   {cli_command}",
        f"          redis-cli -c {host_option}-p {port}{askpass}{tls_options}",
        f"          {getpass}from pycluster.client import Cluster; "
        f'cluster = Cluster("{client_host}", {port}{password}{tls_arguments})',
    ]
    if files is not None:
        lines.append(
            f"          {getpass}from redis import RedisCluster; "
            f'cluster = RedisCluster(host="{client_host}", port={port}{password}{tls_arguments})'
        )
    lines += [
        f"plain     {plain_port_url(report.host, port, tls=files is not None)}"
        for port in report.open_plain_ports
    ]
    for each in report.proxy_ports:
        address = proxy_address(report.host, each, tls=files is not None)
        lines.append(address if each.is_memcached else f"{each.kind.lower():10}{address}")
    lines += [memcached_address(report.host, each) for each in report.memcached_ports]
    if files is not None and credentials.metrics_port:
        lines.append(f"metrics   https://{url_host(report.host)}:{credentials.metrics_port}/metrics")
    if ca_file := (files or {}).get("cacert"):
        lines.append(f"remote    other machines need a copy of {ca_file}; browsers must import it")
    return "\n".join(lines)
