"""Long-running processes load pycluster and its libraries at their start.

An upgrade replaces the files while a process runs, so a later import would mix the code of two releases.
"""

import json
import subprocess
import sys
from pathlib import Path

import pytest

SCANNER = Path(__file__).parents[1] / "upgrade/late_imports.py"
IMPORTS = "from pycluster.runtime.lifecycle.loaded_code import load_optional_libraries, resolve_lazy_imports"
LIBRARIES = "load_optional_libraries(has_tls=True, has_peers=True)"
STARTUP_CODE = {
    "supervisor": f"import pycluster.cli.commands.up; resolve_lazy_imports(); {LIBRARIES}",
    "fork server and children": f"from pycluster.supervisor import nursery; nursery.preload(); {LIBRARIES}",
    # A witness without TLS leaves the libraries unused; `tests/hosts/test_two_hosts.py` checks that.
    "witness": f"from pycluster.supervisor import witness; witness.preload(); {LIBRARIES}",
    "metrics": f"import pycluster.supervisor.metrics.process; resolve_lazy_imports(); {LIBRARIES}",
    "standalone node": "from pycluster.node.standalone import main, server; "
    "import pycluster.node.process.host_loop",
}
ALLOWED_IMPORTERS = (
    # The command line runs before the process starts to serve.
    "pycluster.cli.",
    # Compares the data files before they are loaded.
    "pycluster.node.data_files.contents.",
    # Exports `LocalCluster` to tests.
    "pycluster.supervisor.<module>",
    # Checks first that the files are unchanged.
    "pycluster.supervisor.nursery._run_metrics",
)


@pytest.mark.parametrize("process", STARTUP_CODE)
def test_process_imports_no_pycluster_module_after_its_start(process: str) -> None:
    late = late_imports_after(STARTUP_CODE[process])
    assert late == [], "import these at the top of a module, or call `resolve_lazy_imports` at the start"


def test_pending_lazy_imports_of_pycluster_and_of_libraries_are_detected() -> None:
    targets = {target for _importer, target in late_imports_after("import pycluster.supervisor.runner.main")}
    assert {"pycluster.supervisor.runner.run.SupervisorRun", "cryptography.x509"} <= targets


def late_imports_after(startup_code: str) -> list[list[str]]:
    report = f"import json, runpy; print(json.dumps(runpy.run_path({str(SCANNER)!r})['unloaded_imports']()))"
    code = f"{IMPORTS}; {startup_code}; {report}"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return [each for each in json.loads(done.stdout) if not each[0].startswith(ALLOWED_IMPORTERS)]
