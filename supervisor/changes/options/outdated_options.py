"""Decides which settings, ports and duties a starting host applies. No I/O.

A start changes a fact only if the command's value has changed since the previous start, and the cluster's
value has not. A joining host changes none. The same rule protects the values that only this host's files
hold: its settings and, if there is no other host, its ports and duties.
"""

from collections.abc import Callable, Iterable, Mapping

import attrs

from pycluster.runtime.setting_scopes import SECRET_SETTINGS
from pycluster.supervisor.changes.checks.databases import CLUSTER_DATABASES, cluster_databases_count
from pycluster.supervisor.changes.checks.settings_validation import cluster_wide_restriction
from pycluster.supervisor.changes.description.duties import describe_duties
from pycluster.supervisor.changes.description.options import stated_facts, without_port_options
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.changes.options.duty_options import DutyChange
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.plan import Plan
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING
from pycluster.supervisor.configuration.facts import DATABASES_COUNT, Facts
from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.configuration.memory import NOEVICTION, POLICY_SETTING
from pycluster.supervisor.configuration.port_facts import describe_ports, port_of, setting_fact
from pycluster.supervisor.configuration.topology import NodePlan
from pycluster.supervisor.configuration.user_history import USER_OPTIONS
from pycluster.supervisor.directory.duties import BACKUP_COUNT, BACKUP_INTERVAL, BACKUPS, FOLLOWER, Duty

_BACKUP_OPTIONS = {BACKUP_INTERVAL: "--backup-every", BACKUP_COUNT: "--backup-keep"}
_DUTY_OPTIONS = {BACKUPS: "--backup-dir and the backup schedule", FOLLOWER: "the follower's options"}
_SETTING_PAIRS = ({"consistency", "ack-replicas"}, {"save", "appendonly"})
"""Applying half of a pair could fail the start, or turn persistence off."""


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
    _own_stated: dict[str, str] = attrs.field(factory=dict)

    def filter_settings(self, options: UpOptions, before: ClusterConfig) -> UpOptions:
        """Return `options` without the settings that would undo a change of the running host."""
        stated, after = _stated_settings(options), options.with_settings(before, self._seen.default_user)
        # A cluster-wide entry overrides the host's value in any case, which has its own message.
        local = stated.keys() - before.common.keys()
        overridden = {name for name in stated.keys() - local if before.common[name].value != stated[name]}
        differing = {name for name in local if before.given.get(name) != after.given.get(name)}
        candidates = differing - self._new_own_values(stated).keys()
        outdated = {name for name in candidates if not cluster_wide_restriction(name)}
        for pair in filter((outdated | overridden).intersection, _SETTING_PAIRS):
            outdated |= pair & local
        self._warn(
            f"--{name}" if name in options.settings else f"the {name} that --cache implies"
            for name in sorted(outdated & differing)
        )
        settings = {name: value for name, value in options.settings.items() if name not in outdated}
        if options.cache and POLICY_SETTING in outdated and before.given.get(POLICY_SETTING) == NOEVICTION:
            settings[POLICY_SETTING] = NOEVICTION
        cache = None if "maxmemory" in outdated else options.cache
        return attrs.evolve(options, settings=settings, cache=cache)

    def filter_ports(self, options: UpOptions, before: ClusterConfig) -> UpOptions:
        """Return `options` without the ports that are outdated or need a new shard. Raises `InputError`."""
        if self._seen.has_other_hosts:
            options = self._filter_deletions(options, before)
        options = self._filter_databases(options, before)
        after = options.applied_to(before, self._seen)
        stated = stated_facts(options, before, after)
        # Only a running host can create a shard. If another host has created it, this host catches up.
        new_shards = {*after.plain_ports} - {*before.plain_ports} if self._seen.has_other_hosts else set()
        deferred = {port for port, each in after.ports.items() if each.plain_port in new_shards}
        applicable = {name: value for name, value in stated.items() if port_of(name) not in deferred}
        changed, outdated = self._compare(applicable, describe_ports(before))
        # Closing a port may be the only way to start, if another program has taken its number.
        closed = (f"port {each.number}" for each in options.ports if each.is_closed)
        previous = {**(self._seen.last_start.stated or {}), **self._seen.last_start.own_stated}
        forced = {name for name in closed if previous.get(name) != ""}
        limits, current = _port_limits(options.port_settings), _port_limits(before.port_settings)
        local = limits.keys() - stated.keys() - self._new_own_values(limits).keys()
        outdated += [name for name in local if current.get(name, "") != limits[name]]
        ignored = {port_of(name) for name in outdated if name not in forced} - deferred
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
                if port not in ignored or setting_fact(port, name) not in (*stated, *outdated)
            }
            for port, given in options.port_settings.items()
            if port not in deferred | (ignored - {*before.plain_ports})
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
            if self._seen.has_other_hosts and int(count) < cluster_databases_count(before.settings):
                self.changed |= changed
                self.warnings.append(f"--{CLUSTER_DATABASES} {count} applies once all hosts have accepted it")
                return attrs.evolve(options, settings=settings)
        return options

    def filter_duty[T](
        self, kind: str, change: DutyChange[T] | None, with_facts: Callable[[T, Facts], T]
    ) -> DutyChange[T] | None:
        """Return `change` with current facts in place of outdated ones; None if all of it is outdated."""
        if change is None:
            return None
        seen = self._seen
        if change.subject is not None:
            host_id = seen.host_id if seen.has_other_hosts else ""
            current = describe_duties(host_id, seen.schedule, seen.follower)
            self._own_stated[Duty("", kind, change.subject).fact] = change.subject
            if seen.host_id:
                self.stated[Duty(seen.host_id, kind, change.subject).fact] = change.subject
            # The supervisor commits its host's duties in any case.
            own = Duty(host_id, kind, change.subject)
            _changed, outdated = self._compare({own.fact: own.subject}, current)
            if outdated and kind not in seen.unreadable:
                self._warn([_DUTY_OPTIONS[kind]])
                return None
        changed, outdated = self._compare(change.facts, change.current)
        self.changed |= changed
        restored = {name: change.current[name] for name in outdated if name in change.current}
        if not restored or (kind in seen.unreadable and not seen.facts):
            return change
        self._warn(_BACKUP_OPTIONS.get(name, "the followed tables and schemas") for name in restored)
        return attrs.evolve(change, settings=with_facts(change.settings, restored), notes=())

    def record(self, plan: Plan, given: UpOptions) -> LastStart:
        """Return the plan's record with the `given` options and the values that result from the start."""
        record, before = plan.record, self._own_values()
        after = _describe_host(plan.config) | describe_duties("", *plan.duties)
        if given == UpOptions():
            return attrs.evolve(record, own_seen=record.own_seen or after)
        limits = {port: each for port, each in given.port_settings.items() if port in plan.config.plain_ports}
        stated = {**plan.stated, **self._own_stated, **_stated_settings(given), **_port_limits(limits)}
        known = {*self.stated, *before}

        def without_closed_ports(facts: Facts) -> dict[str, str]:
            # Forget a closed port once the command omits it, so that a later command can open it again.
            return {name: value for name, value in facts.items() if name in known or not port_of(name)}

        # A value that this start replaces, even implicitly, has not been changed on the running host.
        kept = {name: each for name, each in record.own_stated.items() if before.get(name) == after.get(name)}
        record = attrs.evolve(record, own_stated=without_closed_ports(kept) | stated, own_seen=after)
        return attrs.evolve(record, stated=record.stated and without_closed_ports(record.stated))

    def _own_values(self) -> Facts:
        seen = self._seen
        duties = describe_duties("", seen.schedule, seen.follower)
        return _describe_host(seen.config) | duties if seen.config else {}

    def _new_own_values(self, stated: Facts) -> Facts:
        return self._seen.last_start.new_own_values(stated, self._own_values())

    def _compare(self, stated: Facts, current: Facts) -> tuple[Facts, list[str]]:
        """Record `stated` facts. Return those to commit, and the names of those that would undo a change."""
        self.stated |= stated
        seen, cluster = self._seen, self._seen.facts
        if seen.joiner is not None:
            return {}, [name for name, value in stated.items() if cluster.get(name, value) != value]
        new = self._new_own_values(stated)
        if seen.has_other_hosts:
            new = seen.last_start.new_facts(stated, current, cluster)
        return new, [name for name in stated if name not in new and current.get(name, "") != stated[name]]

    def _warn(self, options: Iterable[str]) -> None:
        self.warnings += [
            f"warning: ignoring {each}, because the cluster has been given other values since the previous "
            "start. Update the start command, or repeat it while the host is running to enforce it"
            for each in dict.fromkeys(options)
        ]


def enforced_settings(plan: Plan, node: NodePlan) -> Mapping[str, str]:
    """Return the settings that replace a node's `CONFIG REWRITE` overrides. A start keeps live changes."""
    given = plan.options.settings_for(node)
    live = () if plan.seen.is_running else _recorded_settings(given).keys() - {COMPRESSION_SETTING}
    return {name: each for name, each in given.items() if name not in live or cluster_wide_restriction(name)}


def _stated_settings(options: UpOptions) -> dict[str, str]:
    replaced = {} if options.cache in (None, "0") else {"maxmemory": "", POLICY_SETTING: ""}
    return replaced | _recorded_settings(options.settings)


def _recorded_settings(settings: Mapping[str, str]) -> dict[str, str]:
    excluded = {*SECRET_SETTINGS, *USER_OPTIONS, CLUSTER_DATABASES}
    return {name: value for name, value in settings.items() if name not in excluded}


def _port_limits(settings: Mapping[int, Mapping[str, str]]) -> dict[str, str]:
    name = "maxmemory"
    return {setting_fact(port, name): each[name] for port, each in settings.items() if name in each}


def _describe_host(config: ClusterConfig) -> dict[str, str]:
    return _recorded_settings(config.given) | _port_limits(config.port_settings) | describe_ports(config)
