"""Virtual time, and a network that loses, repeats, delays and cuts."""

import heapq
import itertools
import random
from collections.abc import Callable

import attrs


class Timeline:
    """What happens when; nothing takes time but by waiting."""

    def __init__(self) -> None:
        self.now = 0.0
        """Milliseconds of true time, which no host knows exactly."""
        self._events: list[tuple[float, int, Callable[[], None]]] = []
        self._numbers = itertools.count()

    def at(self, when: float, action: Callable[[], None]) -> None:
        """Do something at a time; now, if that is past."""
        heapq.heappush(self._events, (max(when, self.now), next(self._numbers), action))

    def after(self, delay: float, action: Callable[[], None]) -> None:
        """Do something later."""
        self.at(self.now + delay, action)

    def step(self) -> bool:
        """Let the next thing happen; False if nothing is left."""
        if not self._events:
            return False
        self.now, _, action = heapq.heappop(self._events)
        action()
        return True


@attrs.define
class Network:
    """Links between hosts; within a host nothing is lost."""

    timeline: Timeline
    rng: random.Random
    loss: float = 0.0
    repeats: float = 0.0
    delay_ms: float = 1.0
    cuts: set[tuple[str, str]] = attrs.field(factory=set)
    blocked: set[tuple[str, str]] = attrs.field(factory=set)
    """Pairs of a client host and a server host between whose node ports all packets are silently dropped.
    The buses are not affected."""
    messages: int = 0
    waiting: dict[tuple[str, str], int] = attrs.field(factory=dict)
    """How many are on their way from one host to another."""

    def reaches(self, sender: str, receiver: str) -> bool:
        """Whether anything gets from one host to another."""
        return sender == receiver or (sender, receiver) not in self.cuts

    def connects(self, client: str, server: str) -> bool:
        """Whether a node on the host `client` can open a connection to a node on the host `server`."""
        is_routed = self.reaches(client, server) and self.reaches(server, client)
        return is_routed and (client, server) not in self.blocked

    def send(self, sender: str, receiver: str, deliver: Callable[[], None]) -> None:
        """Deliver something later, perhaps twice or never, and not in order."""
        self.messages += 1
        if not self.reaches(sender, receiver) or self.rng.random() < self.loss:
            return
        pair = (sender, receiver)

        def arrive() -> None:
            self.waiting[pair] -= 1
            deliver()

        for _ in range(2 if self.rng.random() < self.repeats else 1):
            self.waiting[pair] = self.waiting.get(pair, 0) + 1
            self.timeline.after(0.1 + self.rng.expovariate(1 / self.delay_ms), arrive)
