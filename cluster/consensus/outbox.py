"""A host's outgoing messages, some of which must wait until its state has been persisted."""

import attrs

from pycluster.cluster.map.cluster_map import HostId


@attrs.frozen(kw_only=True)
class Envelope:
    """A message addressed to a host's bus."""

    to: HostId
    message: object


class Outbox:
    """Collects outgoing messages, and holds back those that must not be sent before the state is durable."""

    def __init__(self) -> None:
        self._ready: list[Envelope] = []
        self._after_save: list[Envelope] = []
        self.must_save = False

    def send(self, to: HostId, message: object) -> None:
        """Queue a message that can be sent immediately."""
        self._ready.append(Envelope(to=to, message=message))

    def send_after_save(self, to: HostId, message: object) -> None:
        """Queue a message that may be sent only after the current state has been persisted."""
        self.must_save = True
        self._after_save.append(Envelope(to=to, message=message))

    def take_loopback(self, host_id: HostId) -> list[Envelope]:
        """Take the messages that this host has addressed to itself, except those that wait for a save."""
        loopback = [each for each in self._ready if each.to == host_id]
        if loopback:
            self._ready = [each for each in self._ready if each.to != host_id]
        return loopback

    def take_ready(self) -> list[Envelope]:
        """Take the messages that can be sent immediately."""
        ready, self._ready = self._ready, []
        return ready

    def take_after_save(self) -> list[Envelope]:
        """Take the messages that wait for a save. The caller must persist the state before sending them."""
        after_save, self._after_save = self._after_save, []
        self.must_save = False
        return after_save
