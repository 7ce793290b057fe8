"""Has every reachable host check a plan, and predicts the data that the plan evicts or deletes."""

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.supervisor.changes.checks.data_loss import (
    predict_deletions,
    predict_impact,
    predict_new_replicas,
)
from pycluster.supervisor.changes.checks.databases import cluster_databases_count
from pycluster.supervisor.changes.checks.guarantees import (
    describe_tls_disconnects,
    describe_weaker_guarantees,
)
from pycluster.supervisor.changes.cluster_wide_change import validate_cluster_settings
from pycluster.supervisor.changes.plan import Plan
from pycluster.supervisor.changes.planner import make_plan
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING
from pycluster.supervisor.configuration.facts import facts_among
from pycluster.supervisor.configuration.memory import EVICTION_SETTINGS, NOEVICTION
from pycluster.supervisor.configuration.port_facts import port_of
from pycluster.supervisor.configuration.swaps import outstanding, without_facts
from pycluster.supervisor.confirmation import Impact
from pycluster.supervisor.diagnostics.decompression import (
    nodes_switching_off,
    predict_decompression,
    starts_with_compression,
)
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import eviction_policy
from pycluster.supervisor.errors import UnresponsiveHostsError
from pycluster.supervisor.wording import join_with_and
lazy from pycluster.runtime.own_certificate import passing_certificate


def check_all_hosts(directory: ClusterDirectory, plan: Plan) -> tuple[Plan, Impact]:
    """Return the plan that the hosts accept, and its impact. Blocks; raises `SupervisorError`."""
    cluster_map = plan.seen.cluster_map
    if plan.seen.joiner and cluster_map:
        return plan, _predict_join(plan.config, cluster_map)
    losses: list[str] = []
    risks: list[str] = []
    decompression = []
    if plan.seen.is_running and cluster_map:
        try:
            if outstanding(plan.config, without_facts(plan.swaps)):
                decompression = validate_cluster_settings(directory, cluster_map, plan.settings_change)
        except UnresponsiveHostsError as refusal:
            plan = _with_local_settings(plan, refusal)
        plan, losses = _check_facts(directory, plan, cluster_map)
        risks += describe_tls_disconnects(plan.before, plan.result)
        if plan.seen.has_other_hosts:
            losses += predict_deletions(plan.before, plan.closed_shards, cluster_map)
    risks += describe_weaker_guarantees(plan.before, plan.result)
    all_hosts = cluster_map if plan.change.given.keys() & EVICTION_SETTINGS else None
    impact = predict_impact(directory, plan.before, plan.result, all_hosts=all_hosts, warns_of_oom=True)
    impact = attrs.evolve(impact, losses=[*impact.losses, *losses], risks=risks)
    if not plan.seen.is_running:
        # A refused start would leave the host down, for example under systemd.
        impact = impact.without_refusal()
    return plan, impact.with_decompression(decompression or _predict_decompression(directory, plan))


def _with_local_settings(plan: Plan, refusal: UnresponsiveHostsError) -> Plan:
    """Plan again with the settings on this host only, or raise `refusal` if they must be cluster-wide."""
    names = [*plan.settings_change.given]
    seen = attrs.evolve(plan.seen, host_settings={*plan.seen.host_settings, *names})
    local = make_plan(plan.options, seen)
    if outstanding(local.config, without_facts(local.swaps)):
        raise refusal
    note = f"warning: applying {join_with_and(names)} to this host only"
    return attrs.evolve(plan, swaps=local.swaps, notes=[*plan.notes, f"{note}: {refusal.reason}"])


def _check_facts(directory: ClusterDirectory, plan: Plan, cluster_map: ClusterMap) -> tuple[Plan, list[str]]:
    """Validate the ports on the other hosts. Return the plan with any warning, and their evictions."""
    change = plan.change
    if not (plan.seen.has_other_hosts and facts_among(change.given)) or plan.options.has_only_duties:
        return plan, []
    if cluster_map.placement.is_auto:
        given = {name: value for name, value in change.given.items() if not name.endswith(" replica")}
        change = attrs.evolve(change, given=given)
    try:
        return plan, validate_cluster_settings(directory, cluster_map, change, except_host=plan.seen.host_id)
    except UnresponsiveHostsError as exc:
        if cluster_databases_count(plan.config.settings) < cluster_databases_count(plan.before.settings):
            raise
        needs_quorum = plan.config.nodes != plan.before.nodes or plan.closed_shards or plan.placement
        effect = "the command fails" if needs_quorum else "only this host changes"
        note = f"warning: {exc.reason}. While a quorum is missing, {effect}"
    names = [name for name in facts_among(plan.change.given) if port_of(name) not in plan.closed_shards]
    needs_room = any(name.endswith((" replica", " maxmemory")) for name in names)
    may_evict = needs_room and eviction_policy(plan.result, 0) != NOEVICTION
    unknown = "cannot check whether the other hosts evict keys to make room for the port"
    return attrs.evolve(plan, notes=[*plan.notes, note]), [unknown] if may_evict else []


def _predict_decompression(directory: ClusterDirectory, plan: Plan) -> list[str]:
    """Describe the harm of `--value-compression no` on this host."""
    if COMPRESSION_SETTING not in plan.options.settings:
        return []
    before, after = plan.before, plan.result
    nodes = [each for each in nodes_switching_off(after, [COMPRESSION_SETTING]) if each in before.nodes]
    if before.settings.get(COMPRESSION_SETTING) == after.settings.get(COMPRESSION_SETTING):
        nodes = [each for each in nodes if starts_with_compression(directory, before, each)]
    return predict_decompression(directory, before, after, nodes)


def _predict_join(config: ClusterConfig, cluster_map: ClusterMap) -> Impact:
    """Predict the effect of a joining host's replicas. Its generated certificate does not exist yet."""
    if not config.makes_certificates:
        return predict_new_replicas(config, config.nodes, cluster_map)
    with passing_certificate(config.bus_secret) as files:
        config = attrs.evolve(config, settings={**config.settings, **files})
        return predict_new_replicas(config, config.nodes, cluster_map)
