"""The output of a host's state machine: messages to send, state to persist, directives, and processes to
kill.
"""

from collections.abc import Callable, Iterable

import attrs

from pycluster.cluster.consensus.outbox import Envelope, Outbox
from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.map.cluster_map import HostId, Incarnation
from pycluster.cluster.messages.incarnations import ExportDirective, NodeDirective


@attrs.frozen(kw_only=True)
class Step:
    """The I/O that the caller must perform now.

    Attributes:
        send: Messages that can be sent immediately.
        save: The state to persist, or None if nothing has to be saved.
        then_send: Messages that may be sent only after `save` is durable.
        directives: Directives for this host's nodes.
        kill: Hung local incarnations whose processes must be killed.
    """

    send: tuple[Envelope, ...] = ()
    save: PersistentState | None = None
    then_send: tuple[Envelope, ...] = ()
    directives: tuple[NodeDirective | ExportDirective, ...] = ()
    kill: tuple[Incarnation, ...] = ()


class StepQueue:
    """Collects pending I/O and returns it as steps. At most one save is in flight at a time.

    Args:
        host_id: This host.
        outbox: Holds the outgoing messages, and tracks whether the state must be persisted.
    """

    def __init__(self, host_id: HostId, outbox: Outbox) -> None:
        self._host_id = host_id
        self._outbox = outbox
        self._loopback_after_save: list[Envelope] = []
        self._directives: list[NodeDirective | ExportDirective] = []
        self._to_kill: list[Incarnation] = []

    def add_directive(self, directive: NodeDirective | ExportDirective) -> None:
        """Queue a directive for a local incarnation."""
        self._directives.append(directive)

    def add_kills(self, incarnations: Iterable[Incarnation]) -> None:
        """Queue these incarnations to be killed."""
        self._to_kill += incarnations

    def next_step(self, get_state: Callable[[], PersistentState]) -> Step | None:
        """Return the next step, or None if nothing is pending. `get_state` is called only if a save is
        needed.
        """
        send = tuple(self._outbox.take_ready())
        directives, self._directives = tuple(self._directives), []
        kill, self._to_kill = tuple(self._to_kill), []
        save: PersistentState | None = None
        then_send: tuple[Envelope, ...] = ()
        if self._outbox.must_save and not self._outbox.is_saving:
            after_save = self._outbox.start_save()
            self._loopback_after_save = [each for each in after_save if each.to == self._host_id]
            then_send = tuple(each for each in after_save if each.to != self._host_id)
            save = get_state()
        if save is None and not (send or directives or kill):
            return None
        return Step(send=send, save=save, then_send=then_send, directives=directives, kill=kill)

    def complete_save(self) -> list[Envelope]:
        """Mark the save as complete, and return the self-addressed messages that were waiting for the
        save.
        """
        self._outbox.finish_save()
        loopback, self._loopback_after_save = self._loopback_after_save, []
        return loopback
