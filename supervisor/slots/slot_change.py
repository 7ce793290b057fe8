"""Validates, executes and reports a slot migration plan, for the commands that move slots."""

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Self

import attrs
import click

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.cluster.charter.rebalancing import Transfer, WeightedShard
from pycluster.cluster.view import ShardId
from pycluster.supervisor.cli import STATUS_INTERRUPTED
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_running_cluster
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.look.shards import Shard, ask_shards, count_keys
from pycluster.supervisor.look.slot_ranges import slot_text
from pycluster.supervisor.progress import make_progress
from pycluster.supervisor.slots.kept_memory import need_of
from pycluster.supervisor.slots.slot_costs import Memory, memory_of, shortages


@attrs.define
class SlotChange:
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
        shards = ask_shards(config)
        return cls(
            directory, shards, count_keys(shards), spec_fields_from_settings(config.settings)["ack_replicas"]
        )

    def weighted_shards(self, weights: dict[str, float] | None = None) -> list[WeightedShard]:
        """Convert the shards to the planner's input. `weights` is keyed by primary name."""
        return [
            WeightedShard(
                shard_id=shard.shard_id, slots=shard.slots, weight=(weights or {}).get(shard.primary, 1.0)
            )
            for shard in self.shards
        ]

    @property
    def names(self) -> dict[str, str]:
        """The name of each shard's primary, by shard id."""
        return {shard.shard_id: shard.primary for shard in self.shards}

    def lines(self, transfers: Sequence[Transfer]) -> list[str]:
        """Format a plan as text, one line per transfer."""
        names = self.names
        return [
            f"{names[each.source]} to {names[each.target]}: {slot_text(each.slots)}" for each in transfers
        ]

    def to_plain(self, transfers: Sequence[Transfer], **more: Any) -> str:
        """Format a plan as JSON, with the additional fields in `more`."""
        names = self.names
        plan = [
            {
                "from": names[each.source],
                "to": names[each.target],
                "slots": [[slots.start, slots.end] for slots in each.slots],
            }
            for each in transfers
        ]
        return json.dumps({"transfers": plan, **more})

    def check_replicas(self, transfers: Sequence[Transfer]) -> None:
        """Raise InputError if a target shard has too few replicas to acknowledge writes."""
        targets = {each.target for each in transfers}
        for shard in self.shards:
            if shard.shard_id in targets and len(shard.nodes) - 1 < self.ack_replicas:
                address = f"{shard.nodes[0].host}:{shard.nodes[0].target.port}"
                raise InputError(
                    f"cannot move slots to {shard.primary}: it has {len(shard.nodes) - 1} replicas, "
                    f"but ack-replicas is {self.ack_replicas}; add one with `add-node --replica-of "
                    f"{address}`"
                )

    def check_room(self, transfers: Sequence[Transfer]) -> None:
        """Raise `InputError` if a target would run out of memory, and warn about expected evictions."""
        memory = {shard.shard_id: memory_of(shard) for shard in self.shards}
        short = shortages(transfers, self.shards, memory, self.keys)
        for shard in self.shards:
            if shard.shard_id not in short:
                continue
            if not memory[shard.shard_id].evicts:
                size = _mib(short[shard.shard_id])
                raise InputError(
                    f"{shard.primary} would exceed its maxmemory by {size}: raise the limit first"
                )
            self._check_evictable(shard, transfers, memory)
        for shard_id, above in short.items():
            name = self.names[shard_id]
            click.echo(f"{name} will evict about {_mib(above)} to stay within its maxmemory", err=True)

    def _check_evictable(
        self, shard: Shard, transfers: Sequence[Transfer], memory: Mapping[ShardId, Memory]
    ) -> None:
        """Raise `InputError` if a shard would exceed its limit even after evicting all that it can."""
        from pycluster.supervisor.slots.slot_moves import portions

        need = need_of(shard, portions(transfers), self.shards, memory, self.keys)
        if need.total > (limit := memory[shard.shard_id].limit):
            raise InputError(
                f"{shard.primary} cannot evict enough to stay within its maxmemory of "
                f"{_mib(limit)}: it needs about {_mib(need.kept)} for non-evictable keys, "
                f"{_mib(need.arriving)} for keys being imported and {_mib(need.backlog)} for the "
                "replication backlog; raise the limit or move fewer slots"
            )

    def carry_out(self, transfers: Sequence[Transfer], *, again: str) -> int:
        """Migrate the slots and return how many have moved. Blocks.

        Ctrl-C exits the command.

        Args:
            transfers: The plan.
            again: The command that resumes an incomplete migration.

        Raises:
            InputError: a target has too little memory or too few replicas.
            SupervisorError: some slots did not move.
        """
        from pycluster.supervisor.slots.slot_moves import move

        self.check_replicas(transfers)
        self.check_room(transfers)
        with make_progress("moving") as progress:
            outcome = move(self.directory.bus_socket, transfers, progress, self.names)
        done = f"moved {outcome.moved_count} of {outcome.total_count} slots"
        if outcome.is_stopped:
            click.echo(f"cancelled: {done}; resume with `{again}`", err=True)
            raise click.exceptions.Exit(STATUS_INTERRUPTED)
        if outcome.problem:
            raise SupervisorError(f"{done}: {outcome.problem}; resume with `{again}`")
        return outcome.moved_count


def open_change(path: Path) -> tuple[SlotChange, ClusterConfig]:
    """Open the running cluster in `path` and query its shards. Raise `InputError` or `SupervisorError` on
    failure.
    """
    directory, config = open_running_cluster(path)
    return SlotChange.begin(directory, config), config


def _mib(count: int) -> str:
    return f"{count / 2**20:.1f} MiB"
