"""Virtual time, and a network that drops, duplicates, delays and partitions."""

import heapq
import itertools
import random
from collections.abc import Callable

import attrs


class Timeline:
    """A discrete-event queue. Actions take no time; the clock advances only between them."""

    def __init__(self) -> None:
        self.now = 0.0
        """True time in milliseconds, which no host knows exactly."""
        self._events: list[tuple[float, int, Callable[[], None]]] = []
        self._sequence = itertools.count()

    def at(self, when: float, action: Callable[[], None]) -> None:
        """Schedule `action` for the time `when`, or for now if that has passed."""
        heapq.heappush(self._events, (max(when, self.now), next(self._sequence), action))

    def after(self, delay: float, action: Callable[[], None]) -> None:
        """Schedule `action` to run after `delay` milliseconds."""
        self.at(self.now + delay, action)

    def step(self) -> bool:
        """Run the next event; return False if there is none."""
        if not self._events:
            return False
        self.now, _, action = heapq.heappop(self._events)
        action()
        return True


@attrs.define
class Network:
    """The links between hosts. Traffic within a host is never partitioned."""

    timeline: Timeline
    rng: random.Random
    loss_rate: float = 0.0
    duplicate_rate: float = 0.0
    delay_ms: float = 1.0
    cuts: set[tuple[str, str]] = attrs.field(factory=set)
    blocked: set[tuple[str, str]] = attrs.field(factory=set)
    """Pairs of a client host and a server host between whose node ports all packets are silently dropped.
    The buses are not affected."""
    messages: int = 0
    in_flight: dict[tuple[str, str], int] = attrs.field(factory=dict)
    """The number of messages in flight for each pair of sender and receiver."""

    def reaches(self, sender: str, receiver: str) -> bool:
        """Whether the link from `sender` to `receiver` is up."""
        return sender == receiver or (sender, receiver) not in self.cuts

    def connects(self, client: str, server: str) -> bool:
        """Whether a node on the host `client` can open a connection to a node on the host `server`."""
        is_routed = self.reaches(client, server) and self.reaches(server, client)
        return is_routed and (client, server) not in self.blocked

    def send(self, sender: str, receiver: str, deliver: Callable[[], None]) -> None:
        """Schedule a delivery, which may be dropped, duplicated or reordered."""
        self.messages += 1
        if not self.reaches(sender, receiver) or self.rng.random() < self.loss_rate:
            return
        pair = (sender, receiver)

        def arrive() -> None:
            self.in_flight[pair] -= 1
            deliver()

        for _ in range(2 if self.rng.random() < self.duplicate_rate else 1):
            self.in_flight[pair] = self.in_flight.get(pair, 0) + 1
            self.timeline.after(0.1 + self.rng.expovariate(1 / self.delay_ms), arrive)
