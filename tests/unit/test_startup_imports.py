"""Long-running processes load all their pycluster modules at their start.

An upgrade replaces the files while a process runs, so a later import would mix the code of two releases.
"""

import json
import subprocess
import sys
from pathlib import Path

import pytest

SCANNER = Path(__file__).parents[1] / "upgrade/late_imports.py"
IMPORT_NOW = "from pycluster.runtime.lifecycle.loaded_code import import_now; "
STARTUP_CODE = {
    "supervisor": "from pycluster.supervisor.runner.main import DEFERRED_MODULES; "
    "import_now('cli.commands.up', 'supervisor.runner.run', *DEFERRED_MODULES)",
    "fork server and its children": "from pycluster.supervisor.nursery import preload; preload()",
    "witness": "import_now('bus.process')",
    "metrics": "from pycluster.supervisor.metrics.process import DEFERRED_MODULES; "
    "import_now(*DEFERRED_MODULES)",
    "standalone node": "import_now('node.standalone.main', 'node.process.host_loop', "
    "'node.standalone.server')",
}
ALLOWED_IMPORTERS = (
    # The command line runs before the process starts to serve.
    "pycluster.cli.",
    # Compares the data files before they are loaded.
    "pycluster.node.process.loading.",
    # Exports `LocalCluster` to tests.
    "pycluster.supervisor.__getattr__",
    # Checks first that the files are unchanged.
    "pycluster.supervisor.nursery._run_metrics",
)


@pytest.mark.parametrize("process", STARTUP_CODE)
def test_process_imports_no_pycluster_module_after_its_start(process: str) -> None:
    report = f"import json, runpy; print(json.dumps(runpy.run_path({str(SCANNER)!r})['unloaded_imports']()))"
    code = f"{IMPORT_NOW}{STARTUP_CODE[process]}; {report}"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    late = [each for each in json.loads(done.stdout) if not each[0].startswith(ALLOWED_IMPORTERS)]
    assert late == [], "import these at the top of a module, or add them to the process's DEFERRED_MODULES"
