"""The requests that change and query automatic placement."""

import attrs

from pycluster.cluster.map.changes import Change
from pycluster.cluster.map.cluster_map import ClusterMap, HostId
from pycluster.cluster.map.placement import PortReplica
from pycluster.cluster.map.placement_changes import SetDraining, SetPlacement
from pycluster.cluster.messages.local import message_class
from pycluster.cluster.placement.layout import Layout
from pycluster.cluster.view import is_counter, is_port
from pycluster.cluster.wire import LATER, wire_names


@message_class
@wire_names(request_id="number")
@attrs.frozen(kw_only=True)
class ChangePlacement:
    """Requests automatic placement with this number of `replicas`, or manual placement if that is None."""

    wire_name = "ChangePlacement"

    request_id: int = attrs.field(default=0, validator=is_counter)
    replicas: int | None = attrs.field(validator=attrs.validators.optional(is_counter))

    @property
    def changes(self) -> tuple[Change, ...]:
        """The requested cluster map changes."""
        return (SetPlacement(is_auto=self.replicas is not None, replicas=self.replicas or 0),)


@message_class
@wire_names(request_id="number")
@attrs.frozen(kw_only=True)
class DrainHosts:
    """Requests that hosts be drained and then removed or, without `is_draining`, that they stay."""

    wire_name = "DrainHosts"

    request_id: int = attrs.field(default=0, validator=is_counter)
    host_ids: tuple[HostId, ...]
    is_draining: bool = True

    @property
    def changes(self) -> tuple[Change, ...]:
        """The requested cluster map changes."""
        return (SetDraining(host_ids=self.host_ids, is_draining=self.is_draining),)


@message_class
@wire_names(request_id="number")
@attrs.frozen(kw_only=True)
class PlacementQuery:
    """Requests a `PlacementState`. A `RequestDone` follows it, or replaces it if the request fails."""

    wire_name = "PlacementQuery"

    request_id: int = attrs.field(default=0, validator=is_counter)


@message_class
@wire_names(request_id="number")
@attrs.frozen(kw_only=True)
class PlacementState:
    """The coordinator's reply to `PlacementQuery`.

    Attributes:
        missing_report: The node whose state is unknown, which makes `layout` unfit for planning; or empty.
        running: The steps in progress.
        waits_for: The event that delays the next step; empty if there is none.
        problems: The steps that have failed, and any obstacle to the plan.
    """

    wire_name = "PlacementState"

    request_id: int = attrs.field(validator=is_counter)
    cluster_map: ClusterMap
    layout: Layout
    missing_report: str = ""
    running: tuple[str, ...] = ()
    waits_for: str = ""
    problems: tuple[str, ...] = ()


@message_class
@attrs.frozen(kw_only=True)
class AwaitPortReplica:
    """The supervisor's request for a `StartPortReplica`. The bus replies only when the plan has one.

    With `removes_surplus`, the reply may also be a `RemoveSurplusReplica`.
    """

    wire_name = "AwaitPortReplica"

    removes_surplus: bool = attrs.field(default=False, metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class RemoveSurplusReplica:
    """Directs the supervisor to query the layout, and to remove its surplus replica of a port, if any."""

    wire_name = "RemoveSurplusReplica"


@message_class
@attrs.frozen(kw_only=True)
class StartPortReplica:
    """Directs the supervisor to add a replica to the shard of a plain port."""

    wire_name = "StartPortReplica"

    plain_port: int = attrs.field(validator=is_port)


@message_class
@wire_names(request_id="number")
@attrs.frozen(kw_only=True)
class RefusePortReplica:
    """Reports to the coordinator that a supervisor cannot start a replica. `reason` includes the remedy."""

    wire_name = "RefusePortReplica"

    request_id: int = attrs.field(default=0, validator=is_counter)
    replica: PortReplica
    reason: str
