"""Validates, executes and reports a slot migration plan, for the commands that move slots."""

import json
from collections.abc import Mapping, Sequence, Set
from pathlib import Path
from typing import Any, Self

import attrs
import click

from pycluster.cli.main import STATUS_INTERRUPTED
from pycluster.cli.slots.key_samples import sample_documents
from pycluster.cli.slots.slot_costs import (
    MemoryUsage,
    fits_with_margin,
    incoming_sizes,
    memory_excess,
    query_memory,
)
from pycluster.cli.slots.unevictable_memory import required_memory
from pycluster.cluster.map.rebalancing import Transfer, WeightedShard
from pycluster.cluster.view import ShardId
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.confirmation import Impact, confirm_impact
from pycluster.supervisor.diagnostics.shards import Shard, count_keys, query_shards
from pycluster.supervisor.diagnostics.slot_ranges import format_slots
from pycluster.supervisor.diagnostics.versions import check_process_versions
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_running_cluster
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.progress import create_progress
from pycluster.supervisor.wording import format_mib, join_with_and, pluralize
lazy from pycluster.cli.slots.migration import migrate, split_into_batches

_COMPRESSION_RISK = "it can lose most of its keys if the values compress less well there"


@attrs.define
class Resharding:
    """The shard layout and key counts at the start of a command, and the operations on a migration plan."""

    directory: ClusterDirectory
    shards: tuple[Shard, ...]
    keys: list[int]
    ack_replicas: int = 0

    @classmethod
    def begin(cls, directory: ClusterDirectory, config: ClusterConfig) -> Self:
        """Query the current shards and key counts. Blocks.

        Raises:
            InputError: this host has no nodes.
            SupervisorError: a query failed.
        """
        if not config.nodes:
            raise InputError("this host has no nodes: run the command on a host with nodes")
        shards = query_shards(directory, config)
        return cls(directory, shards, count_keys(shards), config.ack_replicas)

    def weighted_shards(self, weights: dict[str, float] | None = None) -> list[WeightedShard]:
        """Convert the shards to the planner's input. `weights` is keyed by primary name."""
        return [
            WeightedShard(
                shard_id=shard.shard_id, slots=shard.slots, weight=(weights or {}).get(shard.primary, 1.0)
            )
            for shard in self.shards
        ]

    @property
    def primary_names(self) -> dict[str, str]:
        """The name of each shard's primary, by shard id."""
        return {shard.shard_id: shard.primary for shard in self.shards}

    def format_plan(self, transfers: Sequence[Transfer]) -> list[str]:
        """Format a plan as text, one line per transfer."""
        names = self.primary_names
        return [
            f"{names[each.source]} to {names[each.target]}: {format_slots(each.slots)}" for each in transfers
        ]

    def format_plan_json(self, transfers: Sequence[Transfer], **extra_fields: Any) -> str:
        """Format a plan as JSON, with the additional fields in `extra_fields`."""
        names = self.primary_names
        plan = [
            {
                "from": names[each.source],
                "to": names[each.target],
                "slots": [[slots.start, slots.end] for slots in each.slots],
            }
            for each in transfers
        ]
        return json.dumps({"transfers": plan, **extra_fields})

    def check_replicas(self, transfers: Sequence[Transfer]) -> None:
        """Raise InputError if a target shard has too few replicas to acknowledge writes."""
        targets = {each.target for each in transfers}
        for shard in self.shards:
            if shard.shard_id in targets and len(shard.nodes) - 1 < self.ack_replicas:
                address = shard.nodes[0].addresses[-1]
                raise InputError(
                    f"cannot move slots to {shard.primary}: it has {len(shard.nodes) - 1} replicas, "
                    f"but ack-replicas is {self.ack_replicas}; add one with `add-node --replica-of "
                    f"{address}`"
                )

    def _measure_memory(self, transfers: Sequence[Transfer]) -> dict[ShardId, MemoryUsage]:
        """Query the memory of each primary, and sample the indexed keys of the sources if necessary."""
        memory = {shard.shard_id: query_memory(shard) for shard in self.shards}
        if any(memory[each.target].limit for each in transfers):
            for shard in self.shards:
                if memory[shard.shard_id].indexes and any(
                    each.source == shard.shard_id for each in transfers
                ):
                    documents = sample_documents(shard, self.keys)
                    memory[shard.shard_id] = attrs.evolve(memory[shard.shard_id], documents=documents)
        return memory

    def _check_memory(
        self, transfers: Sequence[Transfer], memory: Mapping[ShardId, MemoryUsage], *, assume_yes: bool
    ) -> dict[ShardId, int]:
        """Raise `InputError` if a target would run out of memory, and have evictions confirmed.

        The estimate for a compressing target can be far too low, because one dictionary must serve its own
        values and the migrated ones. Such a target must not evict unless the user has confirmed that.

        Returns:
            The `Transfer.bytes_max` for each target that must not evict.
        """
        excess = memory_excess(transfers, self.shards, memory, self.keys)
        for shard in self.shards:
            if shard.shard_id not in excess:
                continue
            if not memory[shard.shard_id].evicts:
                size = format_mib(excess[shard.shard_id])
                raise InputError(
                    f"{shard.primary} would exceed its maxmemory by {size}: raise the limit first"
                )
            self._check_evictable(shard, transfers, memory)
        limits, losses = {}, []
        for shard_id, incoming in incoming_sizes(transfers, self.shards, memory, self.keys).items():
            name, target = self.primary_names[shard_id], memory[shard_id]
            if shard_id in excess:
                warning = (
                    f"{name} will evict about {format_mib(excess[shard_id])} to stay within its maxmemory"
                )
                losses.append(f"{warning}; {_COMPRESSION_RISK}" if target.compresses else warning)
            elif target.compresses and target.limit and target.evicts and incoming.stored:
                if fits_with_margin(incoming, target):
                    limits[shard_id] = target.limit
                else:
                    losses.append(f"{name} may reach its maxmemory and evict keys; {_COMPRESSION_RISK}")
        refusal = "these evictions need a confirmation: raise maxmemory, or repeat the command with --yes"
        confirm_impact(Impact(losses=losses, refusal=refusal), assume_yes=assume_yes)
        return limits

    def _check_evictable(
        self, shard: Shard, transfers: Sequence[Transfer], memory: Mapping[ShardId, MemoryUsage]
    ) -> None:
        """Raise `InputError` if a shard would exceed its limit even after evicting all that it can."""
        required = required_memory(shard, split_into_batches(transfers), self.shards, memory, self.keys)
        if required.total > (limit := memory[shard.shard_id].limit):
            raise InputError(
                f"{shard.primary} cannot evict enough to stay within its maxmemory of "
                f"{format_mib(limit)}: it needs about {format_mib(required.unevictable)} for "
                f"non-evictable keys, {format_mib(required.importing)} for keys being imported and "
                f"{format_mib(required.backlog)} for the replication backlog; raise the limit or "
                "move fewer slots"
            )

    def _report_evictions(self, targets: Set[ShardId], before: Mapping[ShardId, MemoryUsage]) -> None:
        """Report the keys that compressing targets have evicted, because the estimate can be far too low."""
        for shard in self.shards:
            usage = before[shard.shard_id]
            if shard.shard_id not in targets or not (usage.compresses and usage.limit and usage.evicts):
                continue
            try:
                count = query_memory(shard).evicted_count - usage.evicted_count
            except SupervisorError as exc:
                click.echo(f"cannot count the evicted keys: {exc}", err=True)
                continue
            if count > 0:
                click.echo(
                    f"{shard.primary} evicted {pluralize(count, 'key')} during the migration", err=True
                )

    def execute(self, transfers: Sequence[Transfer], *, resume_command: str, assume_yes: bool) -> int:
        """Migrate the slots and return how many have moved. Blocks.

        Ctrl-C exits the command.

        Args:
            transfers: The plan.
            resume_command: The command that resumes an incomplete migration.
            assume_yes: Do not ask before a target evicts keys.

        Raises:
            InputError: a target has too little memory or too few replicas, or a confirmation is missing.
            SupervisorError: some slots did not move.
        """
        self.check_replicas(transfers)
        memory = self._measure_memory(transfers)
        limits = self._check_memory(transfers, memory, assume_yes=assume_yes)
        transfers = [attrs.evolve(each, bytes_max=limits.get(each.target, 0)) for each in transfers]
        with create_progress("moving") as progress:
            outcome = migrate(self.directory.bus_socket, transfers, progress, self.primary_names)
        self._report_evictions({each.target for each in transfers}, memory)
        at_least = "" if outcome.is_count_exact else "at least "
        done = f"moved {at_least}{outcome.moved_count} of {outcome.total_count} slots"
        if outcome.is_cancelled:
            click.echo(f"cancelled: {done}; resume with `{resume_command}`", err=True)
            raise click.exceptions.Exit(STATUS_INTERRUPTED)
        if full := sorted(
            self.primary_names[each] for each in outcome.full_targets if memory[each].compresses
        ):
            raise SupervisorError(
                f"{done}: {join_with_and(full)} ran out of memory (OOM), because the values compress less "
                "well on the target than on the source, or because clients wrote more data meanwhile; raise "
                f"maxmemory with `{format_command('config set maxmemory SIZE', self.directory.path)}`, then "
                f"resume with `{resume_command}`"
            )
        if outcome.problem:
            raise SupervisorError(f"{done}: {outcome.problem}; resume with `{resume_command}`")
        return outcome.moved_count


def open_resharding(path: Path) -> tuple[Resharding, ClusterConfig]:
    """Open the running cluster in `path` and query its shards. Raise `InputError` or `SupervisorError` on
    failure.
    """
    directory, config = open_running_cluster(path)
    check_process_versions(directory, config)
    return Resharding.begin(directory, config), config
