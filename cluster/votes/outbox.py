"""A host's outgoing messages, some of which must wait until its state has been persisted."""

import attrs

from pycluster.cluster.charter.charter import HostId


@attrs.frozen(kw_only=True)
class Envelope:
    """A message addressed to a host's bus.

    `otherwise` is the fallback for a host that supports only the first release's messages. If it is None,
    that host gets the same message.
    """

    to: HostId
    message: object
    otherwise: object | None = None


class Outbox:
    """Collects outgoing messages, and holds back those that must not be sent before the state is durable."""

    def __init__(self) -> None:
        self._free: list[Envelope] = []
        self._bound: list[Envelope] = []
        self.must_save = False

    def send(self, to: HostId, message: object, otherwise: object | None = None) -> None:
        """Queue a message that can be sent immediately. For `otherwise`, see :class:`Envelope`."""
        self._free.append(Envelope(to=to, message=message, otherwise=otherwise))

    def send_saved(self, to: HostId, message: object) -> None:
        """Queue a message that may be sent only after the current state has been persisted."""
        self.must_save = True
        self._bound.append(Envelope(to=to, message=message))

    def take_own(self, host_id: HostId) -> list[Envelope]:
        """Take this host's messages to itself that do not wait for a save."""
        own = [each for each in self._free if each.to == host_id]
        if own:
            self._free = [each for each in self._free if each.to != host_id]
        return own

    def take_free(self) -> list[Envelope]:
        """Take the messages that can be sent immediately."""
        free, self._free = self._free, []
        return free

    def take_bound(self) -> list[Envelope]:
        """Take the messages that wait for a save. The caller must persist the state before sending them."""
        bound, self._bound = self._bound, []
        self.must_save = False
        return bound
