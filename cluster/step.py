"""The output of a host's state machine: messages to send, state to persist, directives, and processes to
kill.
"""

from collections.abc import Callable, Iterable

import attrs

from pycluster.cluster.charter.charter import HostId, Incarnation
from pycluster.cluster.messages.runs import ExportDirective, NodeDirective
from pycluster.cluster.votes.memory import Memory
from pycluster.cluster.votes.outbox import Envelope, Outbox


@attrs.frozen(kw_only=True)
class Step:
    """The I/O that the caller must perform now.

    Attributes:
        send: Messages that can be sent immediately.
        save: The state to persist, or None if nothing has to be saved.
        then_send: Messages that may be sent only after `save` is durable.
        directives: Directives for this host's nodes.
        end: Hung local incarnations whose processes must be killed.
    """

    send: tuple[Envelope, ...] = ()
    save: Memory | None = None
    then_send: tuple[Envelope, ...] = ()
    directives: tuple[NodeDirective | ExportDirective, ...] = ()
    end: tuple[Incarnation, ...] = ()


class Agenda:
    """Collects pending I/O and returns it as steps. At most one save is in flight at a time.

    Args:
        host_id: This host.
        outbox: Holds the outgoing messages, and tracks whether the state must be persisted.
    """

    def __init__(self, host_id: HostId, outbox: Outbox) -> None:
        self._host_id = host_id
        self._outbox = outbox
        self._saving: list[Envelope] | None = None
        self._directives: list[NodeDirective | ExportDirective] = []
        self._hanging: list[Incarnation] = []

    def add_directive(self, directive: NodeDirective | ExportDirective) -> None:
        """Queue a directive for a local incarnation."""
        self._directives.append(directive)

    def end(self, incarnations: Iterable[Incarnation]) -> None:
        """Queue these incarnations to be killed."""
        self._hanging += incarnations

    def next_step(self, memory: Callable[[], Memory]) -> Step | None:
        """Return the next step, or None if nothing is pending. `memory` is called only if a save is
        needed.
        """
        send = tuple(self._outbox.take_free())
        directives, self._directives = tuple(self._directives), []
        end, self._hanging = tuple(self._hanging), []
        save: Memory | None = None
        then_send: tuple[Envelope, ...] = ()
        if self._outbox.must_save and self._saving is None:
            bound = self._outbox.take_bound()
            self._saving = [each for each in bound if each.to == self._host_id]
            then_send = tuple(each for each in bound if each.to != self._host_id)
            save = memory()
        if save is None and not (send or directives or end):
            return None
        return Step(send=send, save=save, then_send=then_send, directives=directives, end=end)

    def take_saved(self) -> list[Envelope]:
        """Mark the save as complete, and return this host's messages to itself that were waiting for it."""
        own, self._saving = self._saving or [], None
        return own
