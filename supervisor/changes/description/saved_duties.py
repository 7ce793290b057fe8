"""Reads the cluster's duties for a command, from the cluster map that this host has saved."""

from typing import TYPE_CHECKING

import attrs

from pycluster.supervisor.changes.description.last_start import StartFacts
from pycluster.supervisor.configuration.facts import Facts, committed_facts
from pycluster.supervisor.directory.bus_state import has_other_hosts, load_cluster_map, own_host_id
from pycluster.supervisor.directory.duties import Duty, duties_in, ended_duties
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_map import ClusterMap


def saved_duties(directory: ClusterDirectory, kind: str) -> tuple[list[Duty], Facts]:
    """Return the duties of one kind that the cluster's hosts perform, and all facts."""
    if (cluster_map := _saved_map(directory)) is None:
        return [], {}
    facts = committed_facts(cluster_map.settings)
    duties = (each for each in duties_in(facts) if each.host_id in cluster_map.hosts_by_id)
    return [each for each in duties if each.kind == kind], facts


def dismissed_duties(directory: ClusterDirectory, kind: str) -> dict[str, str]:
    """Return the facts that remove the duties of one kind from hosts that have left the cluster."""
    cluster_map = _saved_map(directory)
    return {each.fact: "" for each in (ended_duties(cluster_map) if cluster_map else ()) if each.kind == kind}


def review_duties(
    directory: ClusterDirectory, start: StartFacts, stated: Facts, current: Facts
) -> tuple[StartFacts, list[str]]:
    """Like `StartFacts.review`, except that the options of the cluster's only host are never outdated."""
    if has_other_hosts(directory):
        return start.review(stated, current, committed_facts(load_cluster_map(directory).settings))
    return attrs.evolve(start, stated={**start.stated, **stated}, changed={**start.changed, **stated}), []


def review_own_duty(
    directory: ClusterDirectory, start: StartFacts, kind: str, *, stated: str, current: str | None
) -> tuple[StartFacts, bool]:
    """Review a start's backup folder or database name. Also return whether it is outdated.

    `current` is the host's stored value, or None if that is unknown.
    """
    name = Duty(own_host_id(directory), kind, stated).fact
    reviewed, outdated = review_duties(directory, start, {name: stated}, {name: current or ""})
    # Do not mark the duty as changed, because the supervisor always commits its host's duties.
    return attrs.evolve(reviewed, changed=start.changed), bool(outdated) and current is not None


def _saved_map(directory: ClusterDirectory) -> "ClusterMap | None":
    try:
        return load_cluster_map(directory)
    except SupervisorError:
        # The directory has no cluster yet, or the start of the bus reports its unreadable state file.
        return None
