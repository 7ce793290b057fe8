"""The supervisor's children (the bus and the nodes), with their states and lifecycle events."""

import enum
from collections.abc import Callable

import attrs
import trio

from pycluster.runtime import clock
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.configuration.cluster_config import NodePlan
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.report.report import Usage
from pycluster.supervisor.processes.backoff import Backoff
from pycluster.supervisor.processes.process import describe_exit_status


class State(enum.StrEnum):
    """The state of a child's process."""

    STARTING = "starting"
    LOADING = "loading"
    SERVING = "serving"
    RESTARTING = "restarting"
    STOPPED = "stopped"


@attrs.define(eq=False, kw_only=True)
class Child:
    """The bus or a node, which the supervisor keeps running across process restarts.

    Attributes:
        plan: The node's configuration; None for the bus.
        crash_reason: A diagnosis of the last crash, for the user.
        last_exit: The status and monotonic time of the last exit; the status is 0 if its reason is known.
        spawned: Set once the first process has been started or adopted.
        exited: Set when the process has exited and its exit status has been collected, if it is available.
        removed: Set when the node has left the cluster. It is not restarted afterwards.
        serving: Set while the process is serving, and replaced by a new event when it exits.
    """

    name: str
    plan: NodePlan | None
    state: State = State.STARTING
    identity: ProcessIdentity | None = None
    run_id: str = ""
    serving_since_ms: int | None = None
    restarts: int = 0
    exit_status: int | None = None
    problem: str = ""
    crash_reason: str = ""
    last_exit: tuple[int, int] = (0, 0)
    backoff: Backoff = attrs.field(factory=Backoff)
    restart_requested: bool = False
    node_reply: NodeInfo | None = None
    is_loading: bool = False
    usage: Usage | None = None
    spawned: trio.Event = attrs.field(factory=trio.Event)
    exited: trio.Event = attrs.field(factory=trio.Event)
    removed: trio.Event = attrs.field(factory=trio.Event)
    serving: trio.Event = attrs.field(factory=trio.Event)

    @property
    def exit_description(self) -> str:
        """Describe the last exit. The status is unknown for a process that another supervisor started."""
        if self.restart_requested and self.exit_status is None:
            return "exited for its restart"
        return f"exited ({describe_exit_status(self.exit_status)})"

    @property
    def serving_duration_ms(self) -> int:
        """How long the process has been serving."""
        return 0 if self.serving_since_ms is None else clock.monotonic_ms() - self.serving_since_ms


class ChildEvent(enum.Enum):
    """A lifecycle event of a child. The value describes the event to the user."""

    STARTED = "started"
    ADOPTED = "adopted"
    LOADING = "is loading its data"
    SERVING = "is serving"
    EXITED = "exited"
    FAILED = "could not be started"
    LEFT = "has left the cluster"


Listener = Callable[[Child, ChildEvent], None]
