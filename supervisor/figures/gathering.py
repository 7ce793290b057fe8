"""Asks all nodes of a host at once, by connections that are kept, and its bus about the whole cluster."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Generic, NamedTuple, Protocol, TypeVar

import attrs
import trio

from pycluster.cluster.messages.local import BusStatus, BusStatusRequest
from pycluster.runtime import clock
from pycluster.runtime.info import UNREADABLE
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.links.bus_watch import NoStatusError, ask
from pycluster.supervisor.links.kept_link import KeptLink
from pycluster.supervisor.links.probe import Target
from pycluster.supervisor.report.node_replies import ProbeError

F = TypeVar("F")
F_co = TypeVar("F_co", covariant=True)

BUS_TIMEOUT_S = 0.5


class Question(Protocol[F_co]):
    """What nodes are asked, and how their answers are read."""

    @property
    def request(self) -> bytes:
        """The commands."""

    @property
    def replies_count(self) -> int:
        """How many there are."""

    @property
    def text_errors(self) -> str:
        """What becomes of bytes in replies that are no text, as for :func:`codecs.decode`."""

    def read(self, replies: Sequence[object]) -> F_co:
        """What the replies say; raises ProbeError if the node refuses to answer."""


@attrs.frozen(kw_only=True)
class NodeAnswer(Generic[F]):
    """What a node has said, or the ``problem`` why it has not. ``host`` is where clients reach it."""

    plan: NodePlan
    host: str
    figures: F | None = None
    problem: str = ""
    took_s: float = 0.0


@attrs.frozen(kw_only=True)
class Gathered(Generic[F]):
    """One look at a host. ``bus`` is None if the bus does not answer; its nodes are those of all hosts."""

    config: ClusterConfig
    answers: tuple[NodeAnswer[F], ...]
    bus: BusStatus | None


class Endpoint(NamedTuple):
    """A node, the ``host`` at which clients reach it, and the ``target`` to connect to."""

    plan: NodePlan
    host: str
    target: Target


def endpoints(config: ClusterConfig, bus: BusStatus | None, *, as_member: bool = True) -> list[Endpoint]:
    """The nodes of this host, followed by the nodes of other hosts that ``bus`` lists.

    With ``as_member``, connections log in with the cluster's secret and bypass all ACL rules.
    """
    here = {plan.node_id for plan in config.nodes}
    nodes = [Endpoint(plan, config.public_host, Target.to(config, plan)) for plan in config.staying_nodes]
    nodes += [
        Endpoint(
            NodePlan(node_id=node.node_id, port=node.port, plain_port=node.plain_port),
            node.host,
            Target.anywhere(config, node.host, node.port, is_plain=bool(node.plain_port)),
        )
        for node in (each.record for each in (bus.nodes if bus else ()))
        if node.node_id not in here
    ]
    if as_member:
        return nodes
    return [each._replace(target=attrs.evolve(each.target, secret="")) for each in nodes]


class NodeLinks:
    """One persistent connection per node; several tasks may query at the same time.

    Args:
        timeout_s: How long a node may take.
    """

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._links: dict[Target, KeptLink] = {}

    async def query(
        self, nodes: Sequence[Endpoint], question_for: Callable[[NodePlan], Question[F]]
    ) -> tuple[NodeAnswer[F], ...]:
        """Query ``nodes`` concurrently, and close the connections to all other nodes."""
        unused, targets = self._links, {node.target for node in nodes}
        self._links = {target: unused.pop(target, KeptLink(target)) for target in targets}
        answers: dict[str, NodeAnswer[F]] = {}
        async with trio.open_nursery() as tasks:
            for link in unused.values():
                tasks.start_soon(link.close)
            for node in nodes:
                link = self._links[node.target]
                tasks.start_soon(self._ask_node, node, link, question_for(node.plan), answers)
        return tuple(answers[node.plan.node_id] for node in nodes)

    async def _ask_node(
        self, node: Endpoint, link: KeptLink, question: Question[F], answers: dict[str, NodeAnswer[F]]
    ) -> None:
        began_ms = clock.monotonic_ms()
        answer: Callable[..., NodeAnswer[F]] = partial(NodeAnswer, plan=node.plan, host=node.host)
        said: Mapping[str, Any]
        try:
            replies = await link.ask(
                question.request,
                question.replies_count,
                timeout_s=self._timeout_s,
                text_errors=question.text_errors,
            )
            said = {"figures": question.read(replies)}
        except ProbeError as exc:
            said = {"problem": str(exc)}
        except UNREADABLE as exc:
            said = {"problem": f"its answer cannot be read: {exc!r:.200}"}
        answers[node.plan.node_id] = answer(took_s=(clock.monotonic_ms() - began_ms) / 1_000, **said)


class Gatherer(Generic[F]):
    """Looks at one host again and again. What was changed in its directory counts from the next look on.

    Args:
        directory: The cluster's.
        make_question: What the nodes are asked, such as
            :meth:`~pycluster.supervisor.figures.node_figures.FiguresQuestion.full`.
        timeout_s: How long a node may take.
        asks_others: Whether the nodes of other hosts are asked too.
    """

    def __init__(
        self,
        directory: ClusterDirectory,
        make_question: Callable[..., Question[F]],
        *,
        timeout_s: float,
        asks_others: bool = False,
    ) -> None:
        self._asks_others = asks_others
        self._directory = directory
        self._questions = {is_plain: make_question(is_plain=is_plain) for is_plain in (False, True)}
        self._config: ClusterConfig | None = None
        self._stamp: tuple[int, int] | None = None
        self._links = NodeLinks(timeout_s)
        self._bus: BusStatus | None = None

    @property
    def config(self) -> ClusterConfig:
        """The cluster as ``cluster.json`` has it now; raises SupervisorError if it can't be read."""
        try:
            there = self._directory.config_file.stat()
            stamp = (there.st_mtime_ns, there.st_ino)
        except OSError:
            stamp = None
        if self._config is None or stamp not in (None, self._stamp):
            loaded = self._directory.load()
            if loaded is None:
                raise SupervisorError(f"there is no cluster in {self._directory.path}")
            self._config, self._stamp = loaded, stamp
        return self._config

    async def look(self) -> Gathered[F]:
        """Ask everybody; takes as long as the slowest of them, which has a bound. Raises SupervisorError."""
        config = self.config
        async with trio.open_nursery() as tasks:
            if self._asks_others:
                # It knows them.
                await self._ask_bus()
            else:
                tasks.start_soon(self._ask_bus)
            nodes = endpoints(config, self._bus if self._asks_others else None)
            answers = await self._links.query(nodes, lambda plan: self._questions[bool(plan.plain_port)])
        return Gathered(config=config, answers=answers, bus=self._bus)

    async def _ask_bus(self) -> None:
        """Ask who is what; the nodes of all hosts are told only when that has changed."""
        try:
            status = await self._ask_bus_for(with_nodes=False)
            if self._bus is None or (self._bus.pid, self._bus.view_version) != (
                status.pid,
                status.view_version,
            ):
                status = await self._ask_bus_for(with_nodes=True)
            else:
                status = attrs.evolve(status, nodes=self._bus.nodes)
        except NoStatusError:
            self._bus = None
        else:
            self._bus = status

    async def _ask_bus_for(self, *, with_nodes: bool) -> BusStatus:
        request = BusStatusRequest(with_nodes=with_nodes)
        return await ask(self._directory.bus_socket, request, BusStatus, timeout_s=BUS_TIMEOUT_S)
