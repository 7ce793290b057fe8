"""Generated certificates: the first host runs `up --tls`, and joining hosts need no TLS options."""

import ssl
from pathlib import Path
from shutil import copy

import pytest
import redis
from hosts.checklist import PASSWORD
from hosts.machines import PORT, Host, connect, running_witness, wait_for_replicas, wait_for_voters

from pycluster.chaos.namespaces import Lan


@pytest.mark.extended("test_search_uses_tls_between_hosts_and_survives_a_lost_host")
def test_joining_hosts_get_a_certificate_from_the_cluster_ca(
    lan: Lan, hosts: tuple[Host, ...], tmp_path: Path
) -> None:
    first, second, third = hosts
    first.up("--nodes", "2", "--replicas", "0", "--tls-name", "cache.example.org")
    second.join(first)
    authority = str(copy(first.cli.path / "tls" / "ca.crt", tmp_path))
    with running_witness(third, first):
        wait_for_voters(first, 3)
        wait_for_replicas(first, 1)
        with lan.machines[-1].in_namespace():
            for host in (first, second):
                address = host.machine.address
                with pytest.raises(redis.RedisError):
                    connect(address, PORT, password=PASSWORD)
                with connect(
                    address,
                    PORT,
                    ssl=True,
                    ssl_ca_certs=authority,
                    ssl_check_hostname=True,
                    password=PASSWORD,
                ) as client:
                    assert client.info("cluster")["cluster_enabled"] == 1
                certificate = ssl.get_server_certificate((address, PORT), ca_certs=authority)
                assert ssl.PEM_cert_to_DER_cert(certificate).count(b"cache.example.org") == 1
        second.cli.succeed("down")
        second.cli.succeed("up", "--detach")
        wait_for_replicas(first, 1)
