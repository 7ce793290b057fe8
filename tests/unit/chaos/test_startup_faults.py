"""The container and the wrong wall clock of the matrix match the situations that they simulate."""

import json
import shutil
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import Mock

import pytest

from pycluster.chaos.boot_faults import COMPILER, DAY_S, wrong_clock
from pycluster.chaos.container import COMMAND, ENTRY_POINT

COMPOSE = Path(__file__).parents[3] / "deploy/compose"
PRINT_TIME_TWICE = "import time; print(time.time()); input(); time.sleep(0.001); print(time.time())"


def test_container_runs_the_command_of_the_compose_file():
    assert f"command: {COMMAND}\n" in (COMPOSE / "compose.yaml").read_text()
    assert f"ENTRYPOINT {json.dumps(ENTRY_POINT)}\n" in (COMPOSE / "Dockerfile").read_text()


@pytest.mark.skipif(shutil.which(COMPILER) is None, reason="needs a C compiler")
def test_wrong_clock_is_corrected_in_a_running_process(tmp_path):
    host = Mock(directory=Mock(path=tmp_path / "1"))
    with ExitStack() as fault:
        fault.enter_context(wrong_clock(host, offset_s=DAY_S))
        [library] = host.preload.call_args.args
        argv = ["env", f"LD_PRELOAD={library}", sys.executable, "-uISc", PRINT_TIME_TWICE]
        with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            assert process.stdout is not None
            assert float(process.stdout.readline()) == pytest.approx(time.time() + DAY_S, abs=600)
            fault.close()
            assert float(process.communicate(b"\n")[0]) == pytest.approx(time.time(), abs=600)
