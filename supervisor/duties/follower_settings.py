"""The settings of this host's supervised follower.

They are stored in `follower.json`, not in `cluster.json` or the cluster map, because the connection strings
may contain passwords and the rest of the configuration is shown, backed up and sent to other hosts.
"""

import json
from collections.abc import Mapping
from typing import Any, Self

import attrs
from attrs.validators import deep_iterable, instance_of

from pycluster.runtime.files import replace_file
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, file_error, translate_file_errors


@attrs.frozen(kw_only=True)
class FollowerSettings:
    """The arguments of `pycluster follow`.

    Attributes:
        dsn: The connection string of the PostgreSQL primary.
        name: The name by which applications refer to the database.
        is_name_given: False if `name` is derived from `dsn`, and therefore changes with it.
        tables: Each table as `NAME[:COLUMN,...]`.
        schemas: The schemas whose tables are followed.
        replicas: The connection strings of the standbys that applications read from.
    """

    dsn: str = attrs.field(repr=False, validator=instance_of(str))
    name: str = attrs.field(validator=instance_of(str))
    is_name_given: bool = False
    tables: tuple[str, ...] = attrs.field(validator=deep_iterable(instance_of(str)))
    schemas: tuple[str, ...] = attrs.field(default=(), validator=deep_iterable(instance_of(str)))
    replicas: tuple[str, ...] = attrs.field(default=(), repr=False, validator=deep_iterable(instance_of(str)))

    @classmethod
    def from_plain(cls, fields: Mapping[str, Any]) -> Self:
        """Parse the output of `attrs.asdict`. Raises `KeyError` or `TypeError`."""
        return cls(
            dsn=fields["dsn"],
            name=fields["name"],
            is_name_given=fields["is_name_given"],
            tables=tuple(fields["tables"]),
            schemas=tuple(fields["schemas"]) if "schemas" in fields else (),
            replicas=tuple(fields["replicas"]),
        )

    @classmethod
    def load(cls, directory: ClusterDirectory) -> Self | None:
        """Read the settings. Return None if this host has no follower. Raises `SupervisorError`."""
        path = directory.follower_settings_file
        try:
            return cls.from_plain(json.loads(path.read_text()))
        except FileNotFoundError:
            return None
        except OSError as exc:
            raise file_error(f"cannot read {path}", exc) from exc
        except ValueError, KeyError, TypeError:
            # The cause may quote a password.
            raise InputError(f"{path} is corrupt; run `up` with --follow and --follow-table again") from None


def store_settings(directory: ClusterDirectory, settings: FollowerSettings | None) -> None:
    """Write the settings atomically, or delete them for None. Raises `SupervisorError`."""
    path = directory.follower_settings_file
    with translate_file_errors(f"cannot write {path}"):
        if settings is None:
            path.unlink(missing_ok=True)
        else:
            replace_file(path, (json.dumps(attrs.asdict(settings), indent=2) + "\n").encode(), mode=0o600)
        directory.follower_error_file.unlink(missing_ok=True)


def configuration_error(directory: ClusterDirectory) -> str:
    """Return the message with which the supervised follower refuses to start, or an empty string."""
    try:
        return directory.follower_error_file.read_text(errors="replace")
    except FileNotFoundError:
        return ""
