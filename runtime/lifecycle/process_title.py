"""Shows a process's role and ports in `ps` and `top`."""

import contextlib
from pathlib import Path

from setproctitle import setproctitle

SHORT_NAME_CHARS_MAX = 15


def set_process_title(description: str, *, short_name: str) -> None:
    """Replace the command line with ``pycluster: DESCRIPTION``, and the program name with `short_name`."""
    setproctitle(f"pycluster: {description}")
    # `setproctitle` has also copied the start of the title here. A sandbox may not allow the write.
    with contextlib.suppress(OSError):
        Path("/proc/self/comm").write_text(short_name[:SHORT_NAME_CHARS_MAX])
