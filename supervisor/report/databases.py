"""Key counts and command rates of the databases behind a plain port."""

from collections.abc import Mapping

import attrs

from pycluster.runtime import clock
from pycluster.supervisor.wording import pluralize


@attrs.frozen(kw_only=True)
class DatabaseState:
    """One database's counters: keys, keys with an expiry, and commands since the process started."""

    keys_count: int = 0
    expires_count: int = 0
    commands_count: int = 0


@attrs.frozen(kw_only=True)
class DatabaseReport:
    """One database's keys, keys with an expiry, and commands per second since the previous sample."""

    number: int
    keys_count: int
    expires_count: int
    commands_per_s: float


def parse_databases(fields: Mapping[str, str]) -> dict[int, DatabaseState]:
    """Parse INFO keyspace and INFO databases. Raise `ValueError` for a malformed field."""
    found: dict[int, DatabaseState] = {}
    for name, text in fields.items():
        number, _, rest = name.removeprefix("db").partition("_")
        if name.startswith("db") and number.isdecimal() and not rest:
            counts = dict(pair.split("=") for pair in text.split(","))
            commands = int(fields.get(f"{name}_commands", "0"))
            found[int(number)] = DatabaseState(
                keys_count=int(counts["keys"]), expires_count=int(counts["expires"]), commands_count=commands
            )
        elif name.startswith("db") and rest == "commands":
            found.setdefault(int(number), DatabaseState(commands_count=int(text)))
    return dict(sorted(found.items()))


class CommandRateMeter:
    """Computes per-database command rates from consecutive samples. The first rate covers the node's
    uptime.
    """

    def __init__(self) -> None:
        self._previous: dict[str, tuple[int, Mapping[int, DatabaseState]]] = {}

    def read(
        self, process_key: str, databases: Mapping[int, DatabaseState], uptime_s: float
    ) -> tuple[DatabaseReport, ...]:
        """Return the rates of a node's databases. `process_key` identifies the node's process."""
        now_ms = clock.monotonic_ms()
        since_ms, before = self._previous.get(process_key, (now_ms - int(uptime_s * 1_000), {}))
        self._previous[process_key] = (now_ms, databases)
        seconds = max((now_ms - since_ms) / 1_000, 0.001)
        return tuple(
            DatabaseReport(
                number=number,
                keys_count=state.keys_count,
                expires_count=state.expires_count,
                # CONFIG RESETSTAT may have reset the counter.
                commands_per_s=round(
                    max(state.commands_count - before.get(number, DatabaseState()).commands_count, 0)
                    / seconds,
                    1,
                ),
            )
            for number, state in databases.items()
        )


def describe_database(plain_port: int, database: DatabaseReport) -> str:
    """Format a database's line for `status`."""
    keys = pluralize(database.keys_count, "key")
    expires = f" ({database.expires_count} with an expiry)" if database.expires_count else ""
    load = f"{database.commands_per_s:.0f} commands/s"
    return f"port {plain_port}, database {database.number}: {keys}{expires}, {load}"
