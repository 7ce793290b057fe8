"""The effect of `up` on the cluster's description."""

from typing import TYPE_CHECKING

import attrs

from pycluster.supervisor.changes.change_messages import describe_config_changes, print_notes
from pycluster.supervisor.changes.checks.eviction_policies import describe_policies
from pycluster.supervisor.changes.description.last_start import LastStart, StartFacts, outdated_warning
from pycluster.supervisor.changes.description.options import changed_facts, stated_facts, without_port_options
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import (
    Facts,
    as_entries,
    committed_facts,
    differences,
    received_facts,
)
from pycluster.supervisor.configuration.port_facts import (
    describe_ports,
    port_of,
    setting_fact,
    shard_port,
    with_port_facts,
)
from pycluster.supervisor.directory.bus_state import has_auto_placement, multi_host_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import NOTHING_CHANGED, InputError, SupervisorError

if TYPE_CHECKING:
    from pycluster.cluster.messages.join import ClusterInfoReply


def review_start(
    directory: ClusterDirectory, before: ClusterConfig, options: UpOptions
) -> tuple[UpOptions, StartFacts]:
    """Remove the port options that a starting host must not apply, with a warning. Raises `InputError`."""
    start, current = StartFacts(last=LastStart.load(directory)), describe_ports(before)
    if options == UpOptions():
        return options, start
    after = options.applied_to(directory, before)
    stated = stated_facts(options, before, after)
    if multi_host_state(directory) is None:
        return options, attrs.evolve(start, stated=stated)
    # Only a running host can create a shard. If another host has created it meanwhile, this host catches up.
    new_shards, wanted = {*after.plain_ports} - {*before.plain_ports}, describe_ports(after)
    deferred = {port for port in after.ports if shard_port(wanted, port) in new_shards}
    if (previous := start.last.stated) is not None:
        # Forget a closed port once the command omits it, so that a later command can open it again.
        kept = {
            name: value
            for name, value in previous.items()
            if name in (*stated, *current) or not port_of(name)
        }
        start = attrs.evolve(start, last=attrs.evolve(start.last, stated=kept))
    applicable = {name: value for name, value in stated.items() if port_of(name) not in deferred}
    start, outdated = start.review(applicable, current, received_facts(before))
    ignored = {*map(port_of, outdated)}
    print_notes([outdated_warning(f"the options of port {port}") for port in sorted(ignored)])
    print_notes(
        [
            f"warning: port {port} opens only if the cluster has it; to add a port with its own nodes, "
            "repeat the command while this host is running"
            for port in sorted(deferred)
        ]
    )
    changed = {name: value for name, value in start.changed.items() if port_of(name) not in ignored}
    options = without_port_options(options, ignored | deferred)
    settings = {
        port: {
            name: value
            for name, value in given.items()
            if port not in ignored or setting_fact(port, name) not in stated
        }
        for port, given in options.port_settings.items()
        if port not in deferred
    }
    return attrs.evolve(options, port_settings=settings), attrs.evolve(start, changed=changed)


def adopt_description(config: ClusterConfig, cluster: "ClusterInfoReply") -> tuple[ClusterConfig, list[str]]:
    """Give a joining host the ports as the cluster describes them. Return the config and messages."""
    common = cluster.cluster_map.settings
    config = config.with_cluster_wide_settings(common)
    remote = attrs.evolve(config, settings=cluster.settings, cache=cluster.cache)
    # The cluster has no description while it has hosts of release 0.5.0.
    policies = {name: value for name, value in describe_ports(remote).items() if " setting " in name}
    after = with_port_facts(config, policies | committed_facts(common))
    notes = [f"as on the other hosts, {line}" for line in describe_config_changes(config, after)]
    return after, [*notes, *(f"on this host, {line}" for line in describe_policies(remote, after))]


def with_side_effects(start: StartFacts, before: ClusterConfig, after: ClusterConfig) -> StartFacts:
    """Add the facts that a start changes implicitly, such as the policy of a converted port."""
    changed = differences(describe_ports(before), describe_ports(after))
    return attrs.evolve(start, changed={**start.changed, **changed})


def facts_for_other_hosts(before: ClusterConfig, after: ClusterConfig, options: UpOptions) -> Facts:
    """Return the facts that `up` on a running host changes on the other hosts."""
    if not after.bus_port:
        return {}
    return changed_facts(options, before, after, received_facts(before))


def losses_on_other_hosts(directory: ClusterDirectory, facts: Facts) -> list[str]:
    """Describe the keys that other hosts evict for a port's new limit or replicas. Blocks.

    Raises:
        InputError: a host cannot apply a limit.
    """
    state = multi_host_state(directory)
    if state is None or not any(name.endswith((" replica", " maxmemory")) for name in facts):
        return []
    if has_auto_placement(directory):
        facts = {name: value for name, value in facts.items() if not name.endswith(" replica")}
    from pycluster.cluster.map.setting_changes import ChangeSettings
    from pycluster.supervisor.changes.cluster_wide_change import validate_cluster_settings
    from pycluster.supervisor.changes.description.replicas import LIMIT_REFUSAL

    change = ChangeSettings(since=state.committed_map.settings.version, given=as_entries(facts))
    try:
        return validate_cluster_settings(directory, state.committed_map, change, except_host=state.host_id)
    except SupervisorError as exc:
        if isinstance(exc, InputError) and LIMIT_REFUSAL in str(exc):
            raise
        reason = str(exc).partition(NOTHING_CHANGED)[0]
        return [f"cannot check whether the other hosts evict keys to make room for the port: {reason}"]
