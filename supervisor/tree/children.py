"""The supervisor's children (the bus and the nodes), with their states and lifecycle events."""

import enum
from collections.abc import Callable

import attrs
import trio

from pycluster.runtime import clock
from pycluster.runtime.processes import ProcessIdentity
from pycluster.supervisor.directory.cluster_config import NodePlan
from pycluster.supervisor.processes.backoff import Backoff
from pycluster.supervisor.report.node_replies import NodeReply
from pycluster.supervisor.report.report import Usage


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
        trouble: A diagnosis of the last crash, for the user.
        leaves_dump: Whether the snapshot saved on exit is meant only for the next start.
        filled: Set once the first process has been started or adopted.
        ended: Set when the process has exited and its exit status has been collected, if it is available.
        left: Set when the node has left the cluster. It is not restarted afterwards.
        serves: Set while the process is serving, and replaced by a new event when it exits.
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
    trouble: str = ""
    backoff: Backoff = attrs.field(factory=Backoff)
    restart_wanted: bool = False
    leaves_dump: bool = False
    node_reply: NodeReply | None = None
    is_loading: bool = False
    usage: Usage | None = None
    filled: trio.Event = attrs.field(factory=trio.Event)
    ended: trio.Event = attrs.field(factory=trio.Event)
    left: trio.Event = attrs.field(factory=trio.Event)
    serves: trio.Event = attrs.field(factory=trio.Event)

    @property
    def served_ms(self) -> int:
        """How long the process has been serving."""
        return 0 if self.serving_since_ms is None else clock.monotonic_ms() - self.serving_since_ms


class Happening(enum.Enum):
    """A lifecycle event of a child."""

    STARTED = enum.auto()
    ADOPTED = enum.auto()
    LOADING = enum.auto()
    SERVING = enum.auto()
    EXITED = enum.auto()
    FAILED = enum.auto()
    LEFT = enum.auto()


Listener = Callable[[Child, Happening], None]
