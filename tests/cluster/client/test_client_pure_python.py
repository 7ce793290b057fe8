"""The client works without its native accelerator."""

import os
import subprocess
import sys

from support.accelerator import native_module


def test_environment_variable_selects_pure_python(pycluster_cluster):
    script = (
        "import sys; from pycluster.client import Cluster\n"
        "client = Cluster(sys.argv[1], int(sys.argv[2]), timeout_s=30, connect_timeout_s=30)\n"
        "print(client.pipeline().set('pure', 1).incr('pure').execute(), client.mget('pure', 'pure:absent'))\n"
        "print(client.delete('pure'), 'pycluster.client.protocol.accelerator._native' in sys.modules)"
    )
    command = [sys.executable, "-c", script, *map(str, pycluster_cluster.address)]
    output = subprocess.check_output(command, env=os.environ | {"PYCLUSTER_PURE_PYTHON": "1"}, text=True)
    assert output == "[True, 2] [b'2', None]\n1 False\n"


def test_only_the_first_import_in_a_process_uses_the_extension_module():
    native_module()
    script = """
import sys
for _ in range(2):
    from pycluster.client.protocol.accelerator import IS_NATIVE
    print(IS_NATIVE)
    for name in [name for name in sys.modules if name.startswith("pycluster")]:
        del sys.modules[name]
"""
    assert subprocess.check_output([sys.executable, "-c", script], text=True) == "True\nFalse\n"
