"""Step 2 of `up`: compares the options with an observation, and returns the plan.

The planner has no side effects, and uses no file, socket, clock or randomness.
"""

from typing import TYPE_CHECKING

import attrs

from pycluster.supervisor.changes.change_messages import describe_config_changes, describe_overridden_options
from pycluster.supervisor.changes.checks.databases import CLUSTER_DATABASES, DATABASES_DEFAULT
from pycluster.supervisor.changes.checks.eviction_policies import (
    describe_policies,
    ports_needing_noeviction,
    replica_ports_needing_noeviction,
)
from pycluster.supervisor.changes.description.duties import describe_duties, follower_with, schedule_with
from pycluster.supervisor.changes.description.options import changed_facts, stated_facts
from pycluster.supervisor.changes.description.reconciliation import facts_to_commit
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.changes.options.cluster_wide_options import cluster_wide_swaps
from pycluster.supervisor.changes.options.kept_options import review_kept_options
from pycluster.supervisor.changes.options.outdated_options import StartReview
from pycluster.supervisor.changes.options.start_users import join_user_notes, plan_start_users
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.plan import Plan
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import as_entries, committed_facts, differences, has_description
from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.configuration.memory import NOEVICTION, POLICY_SETTING
from pycluster.supervisor.configuration.persistence_defaults import SAVE_RULE_MARK
from pycluster.supervisor.configuration.port_entries import names_of_settings
from pycluster.supervisor.configuration.port_facts import describe_ports, with_port_facts
from pycluster.supervisor.configuration.swaps import swaps_for
from pycluster.supervisor.configuration.user_history import UserHistory, declarations
from pycluster.supervisor.directory.duties import BACKUPS, FOLLOWER
from pycluster.supervisor.directory.migrations.save_without_aof import with_save_rule
from pycluster.supervisor.directory.node_settings import with_recorded_stores

if TYPE_CHECKING:
    from pycluster.cluster.messages.join import ClusterInfoReply


def make_plan(options: UpOptions, seen: Observation) -> Plan:
    """Plan to create, join, resume or reconfigure a cluster. Raises `InputError` for conflicting options."""
    review = StartReview(seen)
    if seen.config is None:
        plan = _plan_new_host(options, seen)
    else:
        plan = _plan_existing_host(options, seen, seen.config, review)
    changes_placement = seen.placement is not None and options.placement.differs_from(seen.placement)
    plan = attrs.evolve(
        plan,
        config=with_recorded_stores(plan.config),
        backups=options.backups.applied_to(seen) if options.backups else None,
        follower=options.follow.applied_to(seen) if options.follow else None,
        placement=options.placement if changes_placement else None,
    )
    plan = _with_swaps(plan) if seen.is_running else _with_pending_swaps(plan, options, review)
    names, kept = review_kept_options(options, plan.result, seen)
    plan = attrs.evolve(plan, record=attrs.evolve(plan.record, options=names), kept=kept)
    return attrs.evolve(plan, notes=[*review.warnings, *describe_overridden_options(plan), *plan.notes])


def _plan_new_host(options: UpOptions, seen: Observation) -> Plan:
    joiner = seen.joiner
    options = options.with_implied_appendonly(joiner.cluster.settings if joiner else ())
    sized = attrs.evolve(options, nodes=seen.nodes_count or options.nodes)
    config = sized.config_for_join(joiner, seen.supplies) if joiner else sized.new_config(seen.supplies)
    config = config.with_tls_directory(seen.path)
    users = UserHistory(declared=declarations(options.settings, config.settings))
    stated = stated_facts(options, config, config)
    plan = Plan(seen=seen, options=options, config=config, record=LastStart(users=users), stated=stated)
    if joiner is None:
        return plan
    config, notes = adopt_description(config, joiner.cluster)
    notes += join_user_notes(config, joiner.cluster.settings, users)
    record = LastStart(users=users, stated={})
    return attrs.evolve(plan, config=config, record=record, named_users=[*users.declared], notes=notes)


def adopt_description(config: ClusterConfig, cluster: ClusterInfoReply) -> tuple[ClusterConfig, list[str]]:
    """Give a joining host the ports as the cluster describes them. Return the config and messages."""
    common = cluster.cluster_map.settings
    config = config.with_cluster_wide_settings(common)
    remote = attrs.evolve(config, settings=cluster.settings, cache=cluster.cache)
    # A cluster that has just been created or upgraded may not have committed its description yet.
    policies = {name: value for name, value in describe_ports(remote).items() if " setting " in name}
    if SAVE_RULE_MARK not in config.defaulted:
        config = with_save_rule(config, stored=attrs.evolve(remote, defaulted=cluster.defaulted))
    after = with_port_facts(config, policies | committed_facts(common))
    notes = [f"as on the other hosts, {line}" for line in describe_config_changes(config, after)]
    return after, [*notes, *(f"on this host, {line}" for line in describe_policies(remote, after))]


def _plan_existing_host(
    options: UpOptions, seen: Observation, before: ClusterConfig, review: StartReview
) -> Plan:
    plan = Plan(seen=seen, options=options, config=before, record=seen.last_start)
    if not seen.is_running:
        users = plan_start_users(
            seen.path, before, seen.last_start, options.settings, has_hosts=seen.has_other_hosts
        )
        named = [*declarations(options.settings, before.settings)]
        plan = attrs.evolve(plan, record=users.record, named_users=named, notes=users.notes)
        options = review.filter_settings(attrs.evolve(options, settings=users.settings), before)
        options = review.filter_ports(options, before)
    options, notes = _with_implied_options(options, before, seen)
    config = options.applied_to(before, seen)
    return attrs.evolve(plan, options=options, config=config, notes=[*plan.notes, *notes])


def _with_implied_options(
    options: UpOptions, before: ClusterConfig, seen: Observation
) -> tuple[UpOptions, list[str]]:
    """Add `appendonly no`, a new cache port's databases, and the overrides that keep ports from evicting."""
    options = options.with_implied_appendonly(names_of_settings([*before.given, *before.common]))
    adds_cache_port = options.port_numbers("cache") - {*before.port_numbers("cache")}
    has_databases = CLUSTER_DATABASES in with_port_facts(before, seen.facts).settings
    if adds_cache_port and not has_databases:
        options = attrs.evolve(
            options, settings={CLUSTER_DATABASES: str(DATABASES_DEFAULT), **options.settings}
        )
    after = options.applied_to(before, seen)
    needing = ports_needing_noeviction(before, after)
    needing += replica_ports_needing_noeviction(after, seen.remote_policies)
    overrides, notes = dict(options.port_settings), []
    for port in needing:
        if POLICY_SETTING not in overrides.get(port, {}):
            overrides[port] = {**overrides.get(port, {}), POLICY_SETTING: NOEVICTION}
            removal = f"--plain-port {port},{POLICY_SETTING}="
            notes.append(f"port {port} keeps {NOEVICTION} as a per-port override; remove it with `{removal}`")
    return attrs.evolve(options, port_settings=overrides), notes


def _with_swaps(plan: Plan) -> Plan:
    """Add the cluster-wide entries of a running host.

    An option that changes nothing is compared too. Otherwise two commands could each keep half of the other.
    """
    seen, options, before = plan.seen, plan.options, plan.before
    swaps = cluster_wide_swaps(options, before, seen)
    if has_description(plan.config):
        stated, own = stated_facts(options, before, plan.config), describe_ports(before)
        # A default must not replace a fact that this host has received, but not applied yet.
        received = describe_ports(with_port_facts(before, seen.facts))
        unapplied = differences(own, received).keys() - stated.keys()
        changed = changed_facts(options, before, plan.config, seen.facts)
        facts = {
            name: value
            for name, value in changed.items()
            if not (value and name in unapplied and seen.facts.get(name))
        }
        swaps |= swaps_for(before, as_entries(_duty_facts(plan) | facts), assumed=as_entries(stated))
    return attrs.evolve(plan, swaps=swaps)


def _duty_facts(plan: Plan) -> dict[str, str]:
    seen, changes = plan.seen, [each for each in (plan.backups, plan.follower) if each]
    if not changes or seen.cluster_map is None:
        return {}
    own = describe_ports(plan.config) | describe_duties(seen.host_id, *plan.duties)
    stated = {name: value for each in changes for name, value in each.facts.items()}
    return facts_to_commit(own, seen.facts, seen.cluster_map, seen.host_id) | stated


def _with_pending_swaps(plan: Plan, given: UpOptions, review: StartReview) -> Plan:
    """Remove the outdated duty options of a start, and record the facts that its supervisor must commit."""
    backups = review.filter_duty(BACKUPS, plan.backups, schedule_with)
    follower = review.filter_duty(
        FOLLOWER, plan.follower, lambda each, facts: each and follower_with(each, facts)
    )
    plan = attrs.evolve(plan, stated={**plan.stated, **review.stated}, backups=backups, follower=follower)
    record, current = review.record(plan, given), describe_ports(plan.before)
    if has_description(plan.config):
        facts = review.changed | differences(current, describe_ports(plan.config))
        record = record.with_pending(swaps_for(plan.before, as_entries(facts)))
    return attrs.evolve(plan, record=record.settled(plan.config, has_hosts=plan.seen.has_other_hosts))
