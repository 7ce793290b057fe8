"""Maps the data sets of a backup to restore targets."""

from collections.abc import Iterable, Sequence
from pathlib import Path

import attrs

from pycluster.supervisor.changes.checks.ports import bind_errno
from pycluster.supervisor.diagnostics.keyspace_gaps import KeyspaceGaps
from pycluster.supervisor.directory.opening import open_running_cluster
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.wording import join_with_and
from pycluster.transfer.backup.manifest import DataSet
from pycluster.transfer.endpoints import Endpoint, endpoints_by_port


def select_data_sets(data: Iterable[DataSet], only: Sequence[str]) -> list[DataSet]:
    """Return the data sets named in `only`, or all if it is empty. Raises InputError for an unknown name."""
    names = {each.name: each for each in data}
    for name in only:
        if name not in names:
            raise InputError(
                f"the backup has no data set {name}: valid values for --only are {join_with_and(list(names))}"
            )
    return [each for name, each in names.items() if not only or name in only]


def select_lost_data(data: Sequence[DataSet], lost: KeyspaceGaps) -> list[DataSet]:
    """Return the data sets with the `lost` slots and ports. Raises InputError if the backup lacks one."""
    ports = {*lost.ports, *([0] if lost.slots else [])}
    for port in sorted(ports - {each.plain_port for each in data}):
        option = f"--lost-port {port}" if port else "--lost-slots"
        raise InputError(
            f"the backup has no data set {port or 'slots'}: use another backup, or omit {option}"
        )
    return [each for each in data if each.plain_port in ports]


def resolve_targets(
    path: Path, data: Sequence[DataSet], plain_port: int | None, *, opens_ports: bool = False
) -> list[tuple[DataSet, Endpoint]]:
    """Pair each data set with its endpoint in the cluster at `path`. Empty data sets need no endpoint.

    With `opens_ports`, a missing port has another endpoint of the cluster until it is opened.
    Raises InputError if a non-empty data set has no endpoint, or if there is nothing to restore.
    """
    _directory, config = open_running_cluster(path)
    if plain_port is not None:
        if plain_port not in config.plain_ports:
            ports = join_with_and(list(map(str, config.plain_ports))) or "none"
            raise InputError(f"the cluster has no Redis or plain port {plain_port}; it has {ports}")
        data = [attrs.evolve(single_data_set(data, f"port {plain_port}"), plain_port=plain_port)]
    endpoints = endpoints_by_port(path)
    for each in data if opens_ports and endpoints else ():
        if each.plain_port and not (each.is_empty and bind_errno(config.bind, each.plain_port)):
            endpoints.setdefault(each.plain_port, endpoints[min(endpoints)])
    if unmapped := [each for each in data if each.plain_port not in endpoints and not each.is_empty]:
        raise InputError(missing_target_message(unmapped, format_command("up", path)))
    if not (targets := [(each, endpoints[each.plain_port]) for each in data if each.plain_port in endpoints]):
        raise InputError(
            f"there is nothing to restore: {join_with_and([each.name for each in data])} had no keys"
        )
    return targets


def missing_target_message(data: Sequence[DataSet], up: str) -> str:
    """Build the error for data sets that have no target in the cluster. ``up`` is the command to suggest."""
    if not all(each.plain_port for each in data):
        return "the backup has keys in slots, but this host has no node that serves slots"
    options = " ".join(
        f"--{'memcached' if each.is_memcached else 'redis'}-port {each.plain_port}" for each in data
    )
    names = [each.name for each in data]
    if len(data) == 1:
        ports, them, only, one = "port", "it", names[0], "it"
    else:
        ports, them, only, one = "ports", "them", "PORT", "one"
    return (
        f"the backup has data for {ports} {join_with_and(names)}, which this cluster does not have: run "
        f"`{up} {options}` to add {them}, use --only {only} --redis-port PORT to restore {one} to "
        "another port, or use --only slots to restore the rest. --settings opens missing ports too"
    )


def single_data_set(data: Sequence[DataSet], target_name: str) -> DataSet:
    """Return the single data set to restore into `target_name`. Raises InputError if there are several."""
    if len(data) > 1:
        names = join_with_and([each.name for each in data])
        raise InputError(
            f"the backup has data sets {names}: pass a single --only to choose which one to restore "
            f"into {target_name}"
        )
    return data[0]
