"""The record of a host's last start, which keeps an outdated start command from undoing a change. No I/O."""

from collections.abc import Collection
from typing import Self

import attrs

from pycluster.cluster.map.fact_names import FACT_PREFIX, START_MARK_PREFIX
from pycluster.runtime.user_lines import USER_SETTING_PREFIX, users_in_setting_names
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import DATABASES_COUNT, Facts
from pycluster.supervisor.configuration.swaps import Swaps, conflicts, outstanding
from pycluster.supervisor.configuration.user_history import UserHistory, effective_users, resolve


@attrs.frozen(kw_only=True)
class LastStart:
    """The options that a host was started with, and its uncommitted changes. Passwords are hashed.

    Attributes:
        options: The names of the options in the latest start command, and of those that it kept.
        users: The users that the start commands declared, and their changes since.
        stated: The facts that the start commands stated. None until the host has compared its facts with the
            cluster's for the first time.
        seen: The cluster's facts at that start.
        own_stated: Like `stated`, for the values in this host's files: its settings, ports and duties.
        own_seen: Those values after that start. Empty if an earlier release started the host.
        pending: The cluster-wide entries that await their commit.
    """

    options: tuple[str, ...] = ()
    users: UserHistory = attrs.field(factory=UserHistory)
    stated: Facts | None = None
    seen: Facts = attrs.field(factory=dict)
    own_stated: Facts = attrs.field(factory=dict)
    own_seen: Facts = attrs.field(factory=dict)
    pending: Swaps = attrs.field(factory=dict, repr=False)

    @property
    def pending_users(self) -> list[str]:
        """The users whose declarations await their commit."""
        return sorted(users_in_setting_names(self.pending))

    @property
    def pending_ports(self) -> Swaps:
        """The pending facts that every host must check: those of the ports and their databases."""
        prefixes = (f"{FACT_PREFIX}port ", FACT_PREFIX + DATABASES_COUNT)
        return {name: each for name, each in self.pending.items() if name.startswith(prefixes)}

    def users_set_by_starts(self, config: ClusterConfig) -> set[str]:
        """Return the users whose entries in `config` come from a start of any host, not from a command."""
        versions = {name: each.version for name, each in config.common.items()}
        marked = [name for name in versions if versions.get(START_MARK_PREFIX + name) == versions[name]]
        return {*users_in_setting_names([*marked, *self.pending.keys() - outstanding(config, self.pending)])}

    def with_pending(self, swaps: Swaps) -> Self:
        """Return a copy in which these swaps are pending too."""
        return attrs.evolve(self, pending={**self.pending, **swaps})

    def without_pending(self, names: Collection[str]) -> Self:
        """Return a copy in which these entries are not pending."""
        return attrs.evolve(
            self, pending={name: each for name, each in self.pending.items() if name not in names}
        )

    def new_facts(self, stated: Facts, current: Facts, cluster: Facts) -> dict[str, str]:
        """Return the `stated` facts that have changed in the start command, but not in the `cluster`."""
        previous, seen = (current, cluster) if self.stated is None else (self.stated, self.seen)
        return _changed_only_in_command(stated, previous, seen, cluster)

    def new_own_values(self, stated: Facts, own: Facts) -> dict[str, str]:
        """Like `new_facts`, for the values in this host's files."""
        return _changed_only_in_command(stated, self.own_stated, self.own_seen or own, own)

    def completed(self, stated: Facts, own: Facts, cluster: Facts) -> Self:
        """Record the facts that a start has `stated`, given the host's and the cluster's after its commit."""
        if self.stated is None:
            return attrs.evolve(self, stated={**own, **stated}, seen=cluster)
        seen = cluster if stated or not self.seen else self.seen
        return attrs.evolve(self, stated={**self.stated, **stated}, seen=seen)

    def settled(self, config: ClusterConfig, *, has_hosts: bool) -> Self:
        """Return a copy without the changes that are in effect in `config`, or have lost a conflict."""
        lost, users = conflicts(config, self.pending), self.users
        done = {*lost, *(self.pending.keys() - outstanding(config, self.pending))}
        names = [*self.pending_users, *users.refused]
        current = effective_users(config.settings) if names else {}
        for name in names:
            entry, rules = USER_SETTING_PREFIX + name, current.get(name, "")
            is_committed = entry in config.common or not is_cluster_wide(config, name, has_hosts=has_hosts)
            # The map may have dropped the tombstone of a user that this host also wants to delete.
            is_committed |= not rules and (entry in lost or entry not in self.pending)
            if is_committed and resolve(users.declared.get(name, ""), rules) == rules:
                users = users.with_applied([name])
                done.add(entry)
            elif entry in lost:
                users = users.with_refused(name)
        return attrs.evolve(self.without_pending(done), users=users)


def _changed_only_in_command(stated: Facts, previous: Facts, seen: Facts, current: Facts) -> dict[str, str]:
    return {
        name: value
        for name, value in stated.items()
        if previous.get(name) != value and seen.get(name) == current.get(name)
    }


def is_cluster_wide(config: ClusterConfig, name: str, *, has_hosts: bool) -> bool:
    """Return whether a change of this user must be committed to the cluster map.

    ACL files belong to one host, and individually started nodes each have their own users, as in Redis.
    """
    is_per_host = config.takes_guests or bool(config.settings.get("aclfile"))
    return USER_SETTING_PREFIX + name in config.common or (has_hosts and not is_per_host)
