"""The messages between the buses of a cluster's hosts."""

import zlib
from functools import cached_property

import attrs

from pycluster.cluster.charter.amendment import Amendment
from pycluster.cluster.charter.charter import Charter, HostId, Run, RunId
from pycluster.cluster.messages.local import PROTOCOL_VERSION, VERSION_WITH_SETTINGS, message_class
from pycluster.cluster.messages.runs import RunEnd, RunReport
from pycluster.cluster.view import Announced, Health, LinkState, NodeId, is_counter, is_hex_id
from pycluster.cluster.wire import LATER

MESSAGES_KNOWN = 1
"""The number of the newest messages that a host knows; 0 stands for those of the first release."""


def version_for(charter: Charter | None) -> int:
    """The protocol version of a message with this charter."""
    return VERSION_WITH_SETTINGS if charter is not None and charter.has_settings else PROTOCOL_VERSION


@attrs.frozen(kw_only=True, order=True)
class Ballot:
    """One coordinator's term; the higher ballot wins."""

    number: int = attrs.field(validator=is_counter)
    host_id: HostId = attrs.field(validator=is_hex_id)

    @cached_property
    def mark(self) -> int:
        """A short form of the ballot, which two ballots rarely share."""
        return zlib.crc32(f"{self.number} {self.host_id}".encode())


# Coordinators


@message_class
@attrs.frozen(kw_only=True)
class Canvass:
    """A voter asks the others whether they hear the coordinator, before it becomes a candidate itself."""

    round: int = attrs.field(validator=is_counter)


@message_class
@attrs.frozen(kw_only=True)
class CanvassAnswer:
    """The answer to Canvass; ``is_silent``: this voter has not heard a coordinator for a while either."""

    round: int = attrs.field(validator=is_counter)
    is_silent: bool


@message_class
@attrs.frozen(kw_only=True)
class Prepare:
    """Asks for the promise to accept nothing of lower ballots, and for what the voter has accepted so far."""

    ballot: Ballot


@message_class
@attrs.frozen(kw_only=True)
class Promise:
    """The answer to Prepare."""

    ballot: Ballot
    accepted_ballot: Ballot
    accepted: Charter

    @property
    def protocol_version(self) -> int:
        """See :func:`version_for`."""
        return version_for(self.accepted)


@message_class
@attrs.frozen(kw_only=True)
class Accept:
    """Asks a voter to accept a version of the charter."""

    ballot: Ballot
    charter: Charter

    @property
    def protocol_version(self) -> int:
        """See :func:`version_for`."""
        return version_for(self.charter)


@message_class
@attrs.frozen(kw_only=True)
class AcceptAmended:
    """Accept for a voter that has accepted the version before: only what has changed."""

    ballot: Ballot
    amendment: Amendment


@attrs.frozen(kw_only=True)
class VoterReport:
    """What a voter knows of other hosts, by its own clock.

    Attributes:
        silent: Hosts that have not asked for their lease for the node timeout.
        over: Hosts that the charter has put out, and whose last lease is over.
        version: The charter that it has accepted, and judges by.
    """

    silent: tuple[HostId, ...] = ()
    over: tuple[HostId, ...] = ()
    version: int = attrs.field(default=0, validator=is_counter)


@message_class
@attrs.frozen(kw_only=True)
class Accepted:
    """The answer to Accept."""

    ballot: Ballot
    version: int = attrs.field(validator=is_counter)
    report: VoterReport


@message_class
@attrs.frozen(kw_only=True)
class Outvoted:
    """The answer to a message of a ballot that is over."""

    ballot: Ballot
    promised: Ballot


@message_class
@attrs.frozen(kw_only=True)
class Beat:
    """A sign of life of the coordinator; ``version`` is the newest version that counts."""

    ballot: Ballot
    version: int = attrs.field(validator=is_counter)


@message_class
@attrs.frozen(kw_only=True)
class BeatAnswer:
    """The answer to Beat."""

    ballot: Ballot
    report: VoterReport


@message_class
@attrs.frozen(kw_only=True)
class Recall:
    """A voter that has restarted asks the others which of its promises they have heard."""


@message_class
@attrs.frozen(kw_only=True)
class Recalled:
    """The answer to Recall: the highest ballot that the voter was heard to promise; None if there is none."""

    promised: Ballot | None = None


# Leases


@message_class
@attrs.frozen(kw_only=True)
class LeaseRequest:
    """A host asks a voter for its lease.

    ``version`` is the charter that it follows. ``is_answered``: it has heard this voter lately. ``ballot`` is
    the mark of the ballot of the coordinator that it knows; 0 if it does not say.
    """

    round: int = attrs.field(validator=is_counter)
    version: int = attrs.field(validator=is_counter)
    is_answered: bool = attrs.field(default=True, metadata={LATER: True})
    ballot: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class LeaseAnswer:
    """The answer to LeaseRequest. ``voters_version`` tells the newest voters that this one has heard of; a
    host that asked older ones asks again."""

    round: int = attrs.field(validator=is_counter)
    is_granted: bool
    voters_version: int = attrs.field(validator=is_counter)


# Reports and news


@message_class
@attrs.frozen(kw_only=True)
class HostReport:
    """A host's report on all of its runs, to the coordinator; repeated until it is confirmed.

    ``ended`` are runs named by the charter that are over, and ``ends`` says where their streams ended, as far
    as that is known. ``copies`` and ``files_first`` are how the host's primaries confirm writes, as in
    :class:`~pycluster.cluster.rules.Rules`; None if an earlier version does not say.
    """

    number: int = attrs.field(validator=is_counter)
    runs: tuple[RunReport, ...]
    ended: tuple[Run, ...]
    copies: int | None = attrs.field(default=None, metadata={LATER: True})
    files_first: bool | None = attrs.field(default=None, metadata={LATER: True})
    ends: tuple[RunEnd, ...] = attrs.field(default=(), metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class HostReportHeard:
    """The answer to HostReport, with the highest number that any report of the host had: it continues above
    that."""

    number: int = attrs.field(validator=is_counter)


@message_class
@attrs.frozen(kw_only=True)
class CharterNews:
    """A version of the charter that counts."""

    charter: Charter

    @property
    def protocol_version(self) -> int:
        """See :func:`version_for`."""
        return version_for(self.charter)


@message_class
@attrs.frozen(kw_only=True)
class CharterAmended:
    """A version of the charter that counts, as its difference to an earlier one that the receiver follows."""

    amendment: Amendment


@message_class
@attrs.frozen(kw_only=True)
class CharterMissing:
    """The answer to CharterAmended of a host that cannot use it: it follows ``version``, or needs the whole
    if that is 0."""

    version: int = attrs.field(validator=is_counter)


@attrs.frozen(kw_only=True)
class ReplicationFault:
    """A lasting fault of a primary's replication.

    Attributes:
        stalled: Replicas that are online, but neither in sync nor loading data.
        blocks_writes: Too few replicas are in sync to acknowledge a write.
    """

    stalled: tuple[NodeId, ...] = ()
    blocks_writes: bool = False


@attrs.frozen(kw_only=True)
class NodeNews:
    """What a host shows of one of its nodes; ``number`` is that of the host's change that brought it.

    ``is_silent``: it showed no sign of life at the last look, which is known long before it is PFAIL.
    ``is_loading``: it is loading its files or a full sync. Only a primary has a ``replication_fault``.
    """

    node_id: NodeId = attrs.field(validator=is_hex_id)
    number: int = attrs.field(validator=is_counter)
    run_id: RunId | None = attrs.field(validator=attrs.validators.optional(is_hex_id))
    health: Health
    link: LinkState
    changed_unix_ms: int = attrs.field(validator=is_counter)
    announced: Announced
    is_silent: bool = attrs.field(default=False, metadata={LATER: True})
    is_loading: bool = attrs.field(default=False, metadata={LATER: True})
    replication_fault: ReplicationFault | None = attrs.field(default=None, metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class News:
    """The nodes of a host that changed after its change number ``since``, up to ``number``."""

    host_id: HostId = attrs.field(validator=is_hex_id)
    since: int = attrs.field(validator=is_counter)
    number: int = attrs.field(validator=is_counter)
    nodes: tuple[NodeNews, ...]


@attrs.frozen(kw_only=True)
class NewsVersion:
    """The number of the newest change of a host that the sender knows."""

    host_id: HostId = attrs.field(validator=is_hex_id)
    number: int = attrs.field(validator=is_counter)


@message_class
@attrs.frozen(kw_only=True)
class NewsVersions:
    """How much the sender knows of all hosts. A host that lacks something answers with ``is_answer``."""

    versions: tuple[NewsVersion, ...]
    is_answer: bool = False


@message_class
@attrs.frozen(kw_only=True)
class NewsDigest:
    """A digest of all that the sender knows of nodes. A host with another digest answers with
    NewsVersions."""

    digest: bytes
