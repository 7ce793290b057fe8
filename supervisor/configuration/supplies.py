"""The random and machine-dependent values from which a config is built without I/O."""

import itertools
from collections.abc import Callable, Container
lazy from hashlib import sha256

import attrs

from pycluster.runtime import clock
from pycluster.runtime.bind import PORT_MAX


@attrs.frozen(kw_only=True, repr=False)
class Supplies:
    """New secrets, ids and ports. Equal supplies yield equal configs.

    Attributes:
        free_ports: The ports on which the nodes of a new shard can listen.
        address: The current address of a host that has detected its address; empty if there is none.
    """

    seed: str = attrs.field(factory=clock.new_secret)
    secret: str = attrs.field(factory=clock.new_secret)
    bus_secret: str = attrs.field(factory=clock.new_secret)
    free_ports: Container[int] = range(PORT_MAX + 1)
    address: str = ""

    def id_source(self, purpose: str) -> Callable[[], str]:
        """Return a function that returns another id at each call. Each `purpose` has different ids."""
        numbers = itertools.count()
        return lambda: sha256(f"{self.seed} {purpose} {next(numbers)}".encode()).hexdigest()[:40]
