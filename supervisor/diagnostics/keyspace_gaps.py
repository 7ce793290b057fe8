"""Finds the slots and ports that have no shard, as after the removal of lost hosts. No I/O."""

from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING, Self

import attrs

from pycluster.cluster.slots import SlotRange, normalize_ranges
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.diagnostics.slot_ranges import format_slots, unassigned_slots
from pycluster.supervisor.wording import join_with_and

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_map import ShardRecord
    from pycluster.cluster.view import NodeRecord


@attrs.frozen
class KeyspaceGaps:
    """Slots, and ports with a shard of their own, whose data is missing. False if there are none."""

    slots: tuple[SlotRange, ...] = ()
    ports: tuple[int, ...] = ()

    @classmethod
    def find(cls, config: ClusterConfig, owners: Collection[ShardRecord | NodeRecord]) -> Self:
        """Return the slots, and the ports of this host, that none of the `owners` serves."""
        ports = {*config.relayed_ports} - {each.plain_port for each in owners}
        return cls(unassigned_slots(slots for each in owners for slots in each.slots), tuple(sorted(ports)))

    def including(self, owners: Iterable[ShardRecord]) -> Self:
        """Return a copy with the slots and ports of `owners` added."""
        slots, ports = [*self.slots], {*self.ports}
        for each in owners:
            slots += each.slots
            ports.add(each.plain_port)
        return attrs.evolve(self, slots=normalize_ranges(slots), ports=tuple(sorted(ports - {0})))

    @property
    def restore_command(self) -> str:
        """The subcommand that fills exactly these slots and ports from a backup."""
        slots = [f"--lost-slots {','.join(map(str, self.slots))}"] if self.slots else []
        return " ".join(["restore BACKUP", *slots, *(f"--lost-port {port}" for port in self.ports)])

    def __or__(self, other: KeyspaceGaps) -> Self:
        ports = tuple(sorted({*self.ports, *other.ports}))
        return attrs.evolve(self, slots=normalize_ranges([*self.slots, *other.slots]), ports=ports)

    def __bool__(self) -> bool:
        return bool(self.slots or self.ports)

    def __str__(self) -> str:
        slots = [format_slots(self.slots)] if self.slots else []
        return join_with_and([*slots, *(f"port {port}" for port in self.ports)])
