"""Restores a backup's settings and ports with one plan of `up`, which is committed before the keys."""

from collections.abc import Callable
from pathlib import Path

import attrs

from pycluster.supervisor.changes.change_messages import describe_dry_plan
from pycluster.supervisor.changes.checks.eviction_policies import widens_eviction
from pycluster.supervisor.changes.checks.ports import bind_errno
from pycluster.supervisor.changes.commit import check_can_commit, commit
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.plan import Plan
from pycluster.supervisor.changes.procedure import check_plan, plan_options
from pycluster.supervisor.configuration.compression import is_compression_on
from pycluster.supervisor.configuration.memory import NOEVICTION
from pycluster.supervisor.configuration.port_entries import PortEntry
from pycluster.supervisor.confirmation import Impact, print_notes
from pycluster.supervisor.directory.change_lock import change_lock
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import eviction_policy, maxmemory_bytes, shard_settings
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.directory.own_certificate import authority_id
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.wording import join_with_and
from pycluster.transfer.backup.manifest import Manifest
from pycluster.transfer.backup.restore_plan import RestorePlan
from pycluster.transfer.backup.saved_settings import (
    databases_of,
    missing_ports,
    option_labels,
    restore_options,
)
from pycluster.transfer.backup.target_state import TargetState, wait_for_state
from pycluster.transfer.endpoints import endpoints_by_port


@attrs.frozen
class SettingsChange:
    """A checked plan of `up` and its impact."""

    directory: ClusterDirectory
    plan: Plan
    impact: Impact

    def describe(self) -> list[str]:
        """Return the lines of a dry run."""
        lines = [*describe_dry_plan(self.directory, self.plan), *self.impact.lines]
        return [*lines, "these settings need a confirmation or --yes"] if self.impact.losses else lines

    def new_databases(self, port: int) -> range:
        """Return the databases that the plan adds to a plain port, or to the shards for port 0."""
        before = self.plan.before
        first = databases_of(before.settings, port) if port in (0, *before.plain_ports) else 0
        return range(first, databases_of(self.plan.result.settings, port))

    def predict_state(self, state: TargetState, port: int) -> TargetState:
        """Return the state of a target after the commit."""
        before, after, is_new = self.plan.before, self.plan.result, 0 in self.new_databases(port)
        state = attrs.evolve(state, compresses=is_compression_on(shard_settings(after, port).values))
        if (policy := eviction_policy(after, port)) != eviction_policy(before, port) or is_new:
            state = attrs.evolve(state, policies=frozenset({policy}))
        old, new = (maxmemory_bytes(each, port) * len(state.datasets) for each in (before, after))
        if new == old and not is_new:
            return state
        used_bytes = state.data_bytes if state.free_bytes is None else old - state.free_bytes
        return attrs.evolve(state, free_bytes=new - used_bytes if new else None)

    def commit(self) -> None:
        """Apply the plan and print the changes. Raises `SupervisorError`, also after a concurrent change."""
        with change_lock(self.directory, lambda: print_notes(["waiting for another `up` to finish"])):
            commit(self.directory, self.plan)


def plan_settings(
    manifest: Manifest, restore: RestorePlan, report: Callable[[str], None]
) -> SettingsChange | None:
    """Plan `--settings`, and report the skipped settings. Changes nothing; raises `SupervisorError`."""
    if restore.path is None or (restore.patterns and not restore.settings):
        return None
    directory, config = open_cluster(restore.path)
    data = [each for each, _endpoint in restore.targets]
    ports = missing_ports(config, manifest, data) if restore.settings else []
    for port in [each for each in ports if not each.has_own_shard and bind_errno(config.bind, each.number)]:
        report(f"skipped {port.label} port {port.number}, because its address is not available")
        ports.remove(port)
    options, skipped = restore_options(config, manifest, data, ports)
    if not restore.settings:
        if names := join_with_and(option_labels(options)):
            report(f"the cluster keeps its own {names}: use --settings to apply the backup's values")
        return None
    if skipped:
        report(f"skipped settings that also apply to other ports: {join_with_and(skipped)}")
    if manifest.authority and manifest.authority != (authority := authority_id(config)):
        file = config.settings.get("tls-ca-cert-file") or "that of --tls-cert-file"
        report(f"TLS clients need a new CA certificate: {file if authority else 'first run `up --tls`'}")
    if options == UpOptions():
        report("the settings are unchanged")
        return None
    with control.require_supervisor(restore.path, "its settings cannot be changed"):
        control.request(directory.control_socket, {"t": "Ping"})
    plan = plan_options(directory, attrs.evolve(options, is_restore=True), is_running=True)
    check_can_commit(directory, plan)
    # The options are not a start command, however many of its flags they repeat.
    plan, impact = check_plan(directory, attrs.evolve(plan, record=plan.seen.last_start, kept=()))
    return SettingsChange(directory, plan, _with_eviction_refusal(restore.path, plan, impact))


def _with_eviction_refusal(path: Path, plan: Plan, impact: Impact) -> Impact:
    """Require a confirmation if existing keys are evicted, or if the restored keys could now evict them."""
    before, after, losses = plan.before, plan.result, [*impact.losses]
    for port, endpoint in endpoints_by_port(path).items():
        if widens_eviction(before, after, port, NOEVICTION):
            state, policy = wait_for_state(endpoint), eviction_policy(after, port)
            if state.keys and any(widens_eviction(before, after, port, each) for each in state.policies):
                losses.append(f"existing keys of {PortEntry(port, '').scope} become evictable under {policy}")
    if not losses:
        return impact
    refusal = "the backup's settings can evict existing keys: omit --settings, or confirm with --yes"
    return attrs.evolve(impact, losses=losses, refusal=refusal)
