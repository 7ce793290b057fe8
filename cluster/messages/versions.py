"""The messages that query a bus for the software versions of the other hosts and for connection errors."""

from collections.abc import Mapping

import attrs

from pycluster.cluster.messages.local import message_class
from pycluster.cluster.wire import LATER


@message_class
@attrs.frozen(kw_only=True)
class VersionsQuestion:
    """The command line's request to a bus for :class:`Versions`."""

    wire_name = "VersionsQuestion"


@message_class
@attrs.frozen(kw_only=True)
class Versions:
    """The reply to `VersionsQuestion`.

    Attributes:
        hosts: The software version of each other host, by host id. A host is missing if it has sent nothing
            since this bus started.
        is_led: This bus knows of a coordinator, so switchovers are possible.
        problems: The reason why this bus cannot communicate with a host, by host id.
        seed_problem: Why the address of `--join` does not work; empty if it does or is not needed.
        claimant: Another cluster whose hosts are connecting to this bus; empty if there is none.
    """

    wire_name = "Versions"

    hosts: Mapping[str, str]
    is_led: bool
    problems: Mapping[str, str] = attrs.field(default=frozendict(), metadata={LATER: True})
    seed_problem: str = attrs.field(default="", metadata={LATER: True})
    claimant: str = attrs.field(default="", metadata={LATER: True})
