"""Test plans and their text form, such as `1x1/nosave/syncing+restart-primary`."""

import random
from collections.abc import Callable, Iterator
from typing import Self

import attrs

SETTINGS = {
    "nosave": ("--save", ""),
    "default": (),
    "save": ("--appendonly", "no"),
    "aof": ("--appendonly", "yes", "--save", ""),
    "always": ("--appendonly", "yes", "--appendfsync", "always", "--save", ""),
    "both": ("--appendonly", "yes"),
    "ack": ("--consistency", "acknowledged", "--save", ""),
    "ackalways": (
        "--consistency",
        "acknowledged",
        "--appendonly",
        "yes",
        "--appendfsync",
        "always",
        "--save",
        "",
    ),
}
"""Named sets of options for `up`."""

SHAPES = ("1x0", "1x1", "1x2", "2x1", "plain")
"""`SHARDSxREPLICAS`, or `plain` for a shard with one replica behind a plain port."""
EVENTS_MAX = 3


@attrs.frozen
class Event:
    """A planned step and the state of the cluster when it starts."""

    state: str
    step: str

    def __str__(self) -> str:
        return f"{self.state}+{self.step}"


@attrs.frozen(kw_only=True)
class Plan:
    """A cluster configuration and a sequence of events."""

    shape: str
    settings: str
    events: tuple[Event, ...]

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse the output of `__str__`. Raises `ValueError` for an unknown shape or settings name."""
        shape, settings, *events = text.split("/")
        if shape not in SHAPES or settings not in SETTINGS:
            raise ValueError(
                f"{text} must start with a shape ({', '.join(SHAPES)}) and settings ({', '.join(SETTINGS)})"
            )
        pairs = (event.partition("+") for event in events)
        return cls(
            shape=shape,
            settings=settings,
            events=tuple(Event(state, step) for state, _, step in pairs),
        )

    def __str__(self) -> str:
        return "/".join((self.shape, self.settings, *map(str, self.events)))

    @property
    def is_plain(self) -> bool:
        """Whether the plan targets the shard behind a plain port."""
        return self.shape == "plain"

    @property
    def shards(self) -> int:
        """The number of shards that own slots."""
        return 1 if self.is_plain else int(self.shape[0])

    @property
    def replicas(self) -> int:
        """The number of replicas per shard."""
        return 1 if self.is_plain else int(self.shape[-1])

    @property
    def ack_replicas(self) -> int:
        """The number of replicas that a write needs."""
        return int("acknowledged" in SETTINGS[self.settings])

    @property
    def survives_shutdown(self) -> bool:
        """Whether the data survives a clean shutdown of all nodes."""
        return self.settings not in ("nosave", "ack")

    @property
    def survives_crash(self) -> bool:
        """Whether the data survives all nodes being killed at once, as in a power loss."""
        return self.survives_shutdown and not self.is_rdb_only

    @property
    def is_rdb_only(self) -> bool:
        """Whether nodes have RDB save points and no AOF."""
        return self.settings == "save"

    def shorter(self) -> Iterator[Self]:
        """Yield simpler plans: with one event removed, or with one event starting from a healthy cluster."""
        for index, event in enumerate(self.events):
            before, after = self.events[:index], self.events[index + 1 :]
            if before or after:
                yield attrs.evolve(self, events=(*before, *after))
            if event.state != "whole":
                yield attrs.evolve(self, events=(*before, Event("whole", event.step), *after))


def random_plan(rng: random.Random, fits: Callable[[Plan], bool], pairs: tuple[list[str], list[str]]) -> Plan:
    """Return a random plan that satisfies `fits`. `pairs` holds the names of all states and all steps."""
    states, steps = pairs
    while True:
        count = rng.randint(1, EVENTS_MAX)
        plan = Plan(
            shape=rng.choice(SHAPES),
            settings=rng.choice(list(SETTINGS)),
            events=tuple(Event(rng.choice(states), rng.choice(steps)) for _ in range(count)),
        )
        if fits(plan):
            return plan


def shorten(plan: Plan, fails: Callable[[Plan], bool]) -> Plan:
    """Shrink a failing plan one simplification at a time, and return the shortest one that still fails."""
    for shorter in plan.shorter():
        if fails(shorter):
            return shorten(shorter, fails)
    return plan
