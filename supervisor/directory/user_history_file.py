"""Reads and writes `user-history.json`.

The history is not part of `cluster.json`, because earlier releases reject unknown fields there.
"""

import json

import attrs

from pycluster.runtime.files import replace_file
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.user_history import UserHistory, declarations
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, file_error


def load_user_history(directory: ClusterDirectory, config: ClusterConfig) -> UserHistory:
    """Read the history, or infer it from the stored options if there is none. Raises `SupervisorError`."""
    path = directory.user_history_file
    try:
        fields = json.loads(path.read_text())
        return UserHistory(**{each.name: fields[each.name] for each in attrs.fields(UserHistory)})
    except FileNotFoundError:
        return UserHistory(declared=declarations(config.given, config.settings), is_inferred=True)
    except OSError as exc:
        raise file_error(f"cannot read {path}", exc) from exc
    except (ValueError, KeyError, TypeError) as exc:
        raise InputError(
            f"{path} is corrupt; check that the password and users of the start command are current, and "
            "delete the file"
        ) from exc


def store_user_history(directory: ClusterDirectory, history: UserHistory) -> None:
    """Write the history atomically. The caller must hold the directory's lock. Raises `SupervisorError`."""
    path = directory.user_history_file
    try:
        replace_file(path, (json.dumps(attrs.asdict(history), indent=2) + "\n").encode(), mode=0o600)
    except OSError as exc:
        raise file_error(f"cannot write {path}", exc) from exc
