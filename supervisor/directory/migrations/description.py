"""Builds the description from the files of release 0.5.0, whose hosts may disagree. No I/O.

Once all hosts have upgraded, each commits the facts that the cluster map lacks. The first committed value
wins, unless another host's value protects more data.
"""

from math import ceil

from pycluster.supervisor.configuration.facts import Facts
from pycluster.supervisor.configuration.memory import NOEVICTION, POLICY_SETTING
from pycluster.supervisor.directory.duties import BACKUP_COUNT, BACKUP_INTERVAL, describe_scope, scope_of


def resolve_disagreements(own: Facts, cluster: Facts) -> dict[str, str]:
    """Return the facts that replace the cluster's, given the facts of a host that has just upgraded."""
    resolved = {}
    for name, value in own.items():
        if cluster.get(name, value) == value:
            continue
        if (name.endswith(f" setting {POLICY_SETTING}") and value.lower() == NOEVICTION) or (
            value,
            cluster[name],
        ) == ("redis", "plain"):
            resolved[name] = value
        elif name.startswith("followed "):
            _, kind, database = name.split(" ", 2)
            names = [each for facts in (own, cluster) for each in scope_of(facts, database, kind)]
            resolved |= describe_scope(database, **{kind: names})
    if own.get(BACKUP_INTERVAL) and cluster.get(BACKUP_INTERVAL):
        # Use the shorter interval, and keep enough backups to cover the longer retention period.
        schedules = [(int(facts[BACKUP_INTERVAL]), int(facts[BACKUP_COUNT])) for facts in (own, cluster)]
        every_s, _keep = min(schedules)
        keep = max(ceil(interval_s * count / every_s) for interval_s, count in schedules)
        resolved |= {BACKUP_INTERVAL: str(every_s), BACKUP_COUNT: str(keep)}
    return resolved
