"""The part of a host's backup schedule that its bus reports to other hosts."""

import json
from pathlib import Path

SCHEDULE_FILE_NAME = "backups.json"


def scheduled_backup_folder(directory: Path) -> str:
    """Return the host's `--backup-dir`; empty if it has none. Raises `OSError` or `ValueError`."""
    try:
        fields = json.loads((directory / SCHEDULE_FILE_NAME).read_text())
    except FileNotFoundError:
        return ""
    match fields:
        case {"folder": str(folder)}:
            return folder
    raise ValueError("it names no folder")
