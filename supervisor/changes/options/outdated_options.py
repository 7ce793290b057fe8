"""Decides which port and duty options a starting host applies. No I/O.

A start changes a fact only if the command's value has changed since the previous start, and the cluster's
value has not. A joining host changes none, and the options of the cluster's only host are never outdated.
"""

from collections.abc import Callable, Iterable
from typing import TypeVar

import attrs

from pycluster.supervisor.changes.checks.databases import CLUSTER_DATABASES, cluster_databases_count
from pycluster.supervisor.changes.description.duties import BACKUP_COUNT, BACKUP_INTERVAL, describe_duties
from pycluster.supervisor.changes.description.options import stated_facts, without_port_options
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.changes.options.duty_options import DutyChange
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import DATABASES_COUNT, Facts
from pycluster.supervisor.configuration.port_facts import describe_ports, port_of, setting_fact
from pycluster.supervisor.directory.duties import BACKUPS, FOLLOWER, Duty

T = TypeVar("T")
_BACKUP_OPTIONS = {BACKUP_INTERVAL: "--backup-every", BACKUP_COUNT: "--backup-keep"}
_DUTY_OPTIONS = {BACKUPS: "--backup-dir and the backup schedule", FOLLOWER: "the follower's options"}


@attrs.define
class StartReview:
    """Filters the options of one start, and collects their facts.

    Attributes:
        stated: The facts that the start command states.
        changed: The facts that the supervisor must commit.
        warnings: A message for each ignored option.
    """

    _seen: Observation
    stated: dict[str, str] = attrs.field(factory=dict)
    changed: dict[str, str] = attrs.field(factory=dict)
    warnings: list[str] = attrs.field(factory=list)

    def filter_ports(self, options: UpOptions, before: ClusterConfig) -> UpOptions:
        """Return `options` without the ports that are outdated or need a new shard. Raises `InputError`."""
        if self._seen.has_other_hosts:
            options = self._filter_databases(self._filter_deletions(options, before), before)
        after = options.applied_to(before, self._seen)
        stated = stated_facts(options, before, after)
        # Only a running host can create a shard. If another host has created it, this host catches up.
        new_shards = {*after.plain_ports} - {*before.plain_ports} if self._seen.has_other_hosts else set()
        deferred = {port for port, each in after.ports.items() if each.plain_port in new_shards}
        applicable = {name: value for name, value in stated.items() if port_of(name) not in deferred}
        changed, outdated = self._compare(applicable, describe_ports(before))
        ignored = {*map(port_of, outdated)}
        self.changed |= {name: value for name, value in changed.items() if port_of(name) not in ignored}
        self._warn(f"the options of port {port}" for port in sorted(ignored))
        self.warnings += [
            f"warning: port {port} opens only if the cluster has it; to add a port with its own nodes, "
            "repeat the command while this host is running"
            for port in sorted(deferred)
        ]
        settings = {
            port: {
                name: value
                for name, value in given.items()
                if port not in ignored or setting_fact(port, name) not in stated
            }
            for port, given in options.port_settings.items()
            if port not in deferred
        }
        return attrs.evolve(without_port_options(options, ignored | deferred), port_settings=settings)

    def _filter_deletions(self, options: UpOptions, before: ClusterConfig) -> UpOptions:
        """Remove the requests that would delete a shard, because its port may have been reopened."""
        closed = {(each.kind, each.number) for each in options.ports if each.is_closed}
        shards = (before.ports[number] for number in before.plain_ports)
        ignored = [each.number for each in shards if closed & {(each.kind, each.number), (each.kind, 0)}]
        self.warnings += [
            f"warning: not closing port {port}, because that deletes its data; repeat the command while "
            "this host is running"
            for port in ignored
        ]
        return without_port_options(options, ignored)

    def _filter_databases(self, options: UpOptions, before: ClusterConfig) -> UpOptions:
        settings = {**options.settings}
        if count := settings.pop(CLUSTER_DATABASES, None):
            changed, outdated = self._compare({DATABASES_COUNT: count}, describe_ports(before))
            if outdated:
                self._warn([f"--{CLUSTER_DATABASES}"])
                return attrs.evolve(options, settings=settings)
            if int(count) < cluster_databases_count(before.settings):
                self.changed |= changed
                self.warnings.append(f"--{CLUSTER_DATABASES} {count} applies once all hosts have accepted it")
                return attrs.evolve(options, settings=settings)
        return options

    def filter_duty(
        self, kind: str, change: DutyChange[T] | None, with_facts: Callable[[T, Facts], T]
    ) -> DutyChange[T] | None:
        """Return `change` with current facts in place of outdated ones; None if all of it is outdated."""
        if change is None:
            return None
        seen = self._seen
        if change.subject is not None and seen.host_id:
            own = Duty(seen.host_id, kind, change.subject)
            current = describe_duties(seen.host_id, seen.schedule, seen.follower)
            # The supervisor commits its host's duties in any case.
            _changed, outdated = self._compare({own.fact: own.subject}, current)
            if outdated and kind not in seen.unreadable:
                self._warn([_DUTY_OPTIONS[kind]])
                return None
        changed, outdated = self._compare(change.facts, change.current)
        self.changed |= changed
        restored = {name: change.current[name] for name in outdated if name in change.current}
        if not restored:
            return change
        self._warn(_BACKUP_OPTIONS.get(name, "the followed tables and schemas") for name in restored)
        return attrs.evolve(change, settings=with_facts(change.settings, restored), notes=())

    def _compare(self, stated: Facts, current: Facts) -> tuple[Facts, list[str]]:
        """Record `stated` facts. Return those to commit, and the names of those that would undo a change."""
        self.stated |= stated
        seen, cluster = self._seen, self._seen.facts
        if seen.joiner is not None:
            return {}, [name for name, value in stated.items() if cluster.get(name, value) != value]
        new = seen.last_start.new_facts(stated, current, cluster) if seen.has_other_hosts else stated
        return new, [name for name in stated if name not in new and current.get(name, "") != stated[name]]

    def _warn(self, options: Iterable[str]) -> None:
        self.warnings += [
            f"warning: ignoring {each}, because the cluster has been given other values since the previous "
            "start. Update the start command, or repeat it while the host is running to enforce it"
            for each in dict.fromkeys(options)
        ]
