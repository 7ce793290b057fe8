"""`python -m pycluster.supervisor.requested_renewal DIR`: a rolling restart requested by another host.

The bus starts this process (`pycluster.bus.requests.host_restart`) and relays the recorded progress to the
requesting host.
"""

import sys
from pathlib import Path

from pycluster.bus.requests.host_restart import RestartRecord
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections.control import require_supervisor
from pycluster.supervisor.runner.rolling_restart.host import rolling_restart_host


def main(path: Path) -> None:
    """Restart all processes of the cluster in `path`, and record the progress."""
    record = RestartRecord(path, ProcessIdentity.current())
    try:
        with require_supervisor(path, "this host cannot be restarted"):
            rolling_restart_host(*open_cluster(path), record.add_line, record.add_line)
    except (SupervisorError, OSError) as exc:
        record.finish(str(exc))
    else:
        record.finish()


if __name__ == "__main__":
    # The bus closes this input once it has written the first record.
    sys.stdin.read()
    main(Path(sys.argv[1]))
