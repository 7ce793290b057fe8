"""The duties that only some hosts perform: the scheduled backups and the PostgreSQL followers. No I/O.

Backup folders and connection strings are local to a host. The fact `host ID DUTY` records in the cluster map
that the host performs the duty.
"""

import json
from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING

import attrs

from pycluster.supervisor.configuration.facts import Facts, committed_facts
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.hints import program_name

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_map import ClusterMap

BACKUPS, FOLLOWER = "backs up", "follows"
BACKUP_INTERVAL, BACKUP_COUNT = "backup interval", "backup count"


@attrs.frozen
class Duty:
    """A host's duty. `subject` is its backup folder, or the name of the database that it follows."""

    host_id: str
    kind: str
    subject: str

    @property
    def fact(self) -> str:
        """The name of the duty's fact."""
        return f"host {self.host_id} {self.kind}"

    def replaces(self, other: Duty) -> bool:
        """Return whether this duty can replace `other`."""
        return self.kind == other.kind and (self.kind == BACKUPS or self.subject == other.subject)

    @property
    def description(self) -> str:
        """The duty as a noun phrase, for messages."""
        return "the scheduled backups" if self.kind == BACKUPS else f"the follower of {self.subject}"

    @property
    def ended_problem(self) -> str:
        """The message about a duty that no host has taken over."""
        return f"no host runs {self.description}, because host {self.host_id:.8} has left the cluster"

    @property
    def options(self) -> tuple[str, str]:
        """The options of `up` that start and that end the duty."""
        if self.kind == BACKUPS:
            return "--backup-dir FOLDER", '--backup-dir ""'
        return "--follow-file FILE", '--follow ""'


def duties_in(facts: Facts) -> Iterator[Duty]:
    """Yield the duties of all hosts, including those of hosts that have left."""
    for name, subject in facts.items():
        if name.startswith("host ") and subject:
            _, host_id, kind = name.split(" ", 2)
            yield Duty(host_id, kind, subject)


def describe_scope(database: str, **scope: Collection[str]) -> dict[str, str]:
    """Return the facts of a database's followed `tables` or `schemas`."""
    return {f"followed {kind} {database}": json.dumps(sorted({*names})) for kind, names in scope.items()}


def scope_of(facts: Facts, database: str, kind: str) -> tuple[str, ...]:
    """Return the followed `tables` or `schemas` of a database."""
    return tuple(json.loads(facts.get(f"followed {kind} {database}") or "[]"))


def ended_duties(cluster_map: ClusterMap, leaving: Collection[str] = ()) -> list[Duty]:
    """Return the duties that no host performs once `leaving` and the draining hosts have left."""
    duties = [*duties_in(committed_facts(cluster_map.settings))]
    staying = cluster_map.hosts_by_id.keys() - ({*leaving, *cluster_map.draining_hosts} if leaving else set())
    return [
        duty for duty in duties if not any(each.host_id in staying and each.replaces(duty) for each in duties)
    ]


def check_duties_continue(cluster_map: ClusterMap, leaving: Collection[str]) -> None:
    """Raise `InputError` if a duty of the `leaving` hosts cannot move to another host."""
    for duty in ended_duties(cluster_map, leaving):
        if duty.host_id in leaving:
            start, end = (f"`{program_name()} up {option}`" for option in duty.options)
            copy = f"copy {duty.subject} off it and " if duty.kind == BACKUPS else ""
            raise InputError(
                f"only host {cluster_map.hosts_by_id[duty.host_id].display_name} runs "
                f"{duty.description}, which would stop; {copy}run {start} on a remaining host, or run {end} "
                "on the leaving host"
            )
