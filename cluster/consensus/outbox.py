"""A host's outgoing messages, some of which must wait until its state has been persisted."""

import attrs

from pycluster.cluster.map.cluster_map import HostId


@attrs.frozen(kw_only=True)
class Envelope:
    """A message addressed to a host's bus."""

    to: HostId
    message: object


_HeldMessages = dict[tuple[HostId, type], Envelope]
"""Only the latest message of each type for each host, so that resends cannot pile up while a disk stalls."""


class Outbox:
    """Collects outgoing messages, and holds back those that must not be sent before the state is durable."""

    def __init__(self) -> None:
        self._ready: list[Envelope] = []
        self._after_next_save: _HeldMessages = {}
        self._after_running_save: _HeldMessages | None = None
        self.must_save = False
        """Whether the state has changed since the last save started."""

    @property
    def is_saving(self) -> bool:
        """Whether a save is in flight."""
        return self._after_running_save is not None

    def send(self, to: HostId, message: object) -> None:
        """Queue a message that can be sent immediately."""
        self._ready.append(Envelope(to=to, message=message))

    def send_after_save(self, to: HostId, message: object) -> None:
        """Queue a message that may be sent only once the current state is durable.

        A caller that has changed the state must set :attr:`must_save` first. The reply to a duplicate request
        therefore costs no further save.
        """
        held = self._after_next_save if self.must_save else self._after_running_save
        if held is None:
            self.send(to, message)
        else:
            held.pop((to, type(message)), None)
            held[to, type(message)] = Envelope(to=to, message=message)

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

    def start_save(self) -> list[Envelope]:
        """Take the messages that wait for a save. The caller must persist the state before sending them."""
        held, self._after_next_save, self._after_running_save = self._after_next_save, {}, {}
        self.must_save = False
        return list(held.values())

    def finish_save(self) -> None:
        """Release the messages that have begun to wait for the save after its start."""
        held, self._after_running_save = self._after_running_save or {}, None
        self._ready += held.values()
