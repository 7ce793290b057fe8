"""The findings that all tools report, and the messages by which hosts exchange them."""

from collections.abc import Iterable, Iterator

import attrs

from pycluster.cluster.map.slot_changes import CloseSlots
from pycluster.cluster.messages.local import ShardWait, message_class
from pycluster.cluster.view import is_counter, is_hex_id
from pycluster.cluster.wire import LATER

_DEGRADING_KINDS = (
    *("bus-link", "proxy-crash", "proxy-panic", "host-away", "waits", "stalled-disk"),
    *("description", "rejected-setting", "settings-lag", "client-limit"),
)


@attrs.frozen
class Remedy:
    """The action that resolves a finding.

    Attributes:
        action: An imperative sentence; never empty.
        command: The shell command that completes the action on this host; empty for a manual action.
        needs_supervisor: `command` works only while the cluster's supervisor is running.
    """

    action: str = attrs.field(validator=attrs.validators.min_len(1))
    command: str = ""
    needs_supervisor: bool = attrs.field(default=False, kw_only=True)

    def __str__(self) -> str:
        return f"{self.action}: `{self.command}`" if self.command else self.action

    def preceded_by(self, first: Remedy) -> Remedy:
        """Combine `first` and this remedy, in that order."""
        command = " && ".join(filter(None, (first.command, self.command)))
        return Remedy(f"{first.action}, then {self.action}", command)


@attrs.frozen
class Finding:
    """A problem of the cluster.

    Attributes:
        kind: The machine-readable category.
        where: The process, host, file, port or slots that have the problem.
        problem: The evidence. Quoted errors and log lines follow the first colon.
        remedy: The action that resolves it.
        affects: The operations and the ports or keys that suffer; empty if clients are not affected.
        explains: The node ids and other components whose symptoms this finding accounts for.
        symptom_of: The node ids and other components whose failure would account for this finding.
        auto_fix: The change that `doctor --fix` can safely apply, if any.
        is_note: The state is harmless and may be intentional.
        is_fault: It degrades the cluster whatever its `kind`, as refused writes and failed saves do.
    """

    kind: str
    where: str
    problem: str
    remedy: Remedy = attrs.field(validator=attrs.validators.instance_of(Remedy))
    affects: str = ""
    explains: tuple[str, ...] = attrs.field(default=(), kw_only=True)
    symptom_of: tuple[str, ...] = attrs.field(default=(), kw_only=True)
    auto_fix: CloseSlots | None = attrs.field(default=None, kw_only=True)
    is_note: bool = attrs.field(default=False, kw_only=True)
    is_fault: bool = attrs.field(default=False, kw_only=True, metadata={LATER: True})

    @property
    def command(self) -> str:
        """The command of the remedy; empty for a manual action."""
        return self.remedy.command

    @property
    def degrades(self) -> bool:
        """Whether `status`, `top` and the console report `degraded`, even if all nodes are healthy."""
        is_local_process = self.kind in ("supervisor", "proxy") and self.where == self.kind
        return not self.is_note and (self.is_fault or is_local_process or self.kind in _DEGRADING_KINDS)

    @property
    def summary(self) -> str:
        """The line for HTTP clients, without quoted errors, which may contain keys and client addresses."""
        head = self.problem.partition(": ")[0]
        is_public = self.kind in ("quorum", "waits", "second-cluster") or head.endswith("with OOM")
        problem = self.problem if is_public else head
        return f"{self.where}: {problem}" + (f"; affects {self.affects}" if self.affects else "")

    def to_plain(self) -> dict[str, str]:
        """Convert to the fields of `--json`."""
        names = ("kind", "where", "problem", "affects", "remedy", "command")
        return {name: str(getattr(self, name)) for name in names}

    def __str__(self) -> str:
        affects = f"; affects {self.affects}" if self.affects else ""
        return f"{self.where}: {self.problem}{affects}; remedy: {self.remedy}"


def format_findings(findings: Iterable[Finding]) -> Iterator[str]:
    """Yield a line for each finding. A manual remedy or a repair of files is printed only once."""
    first_with: dict[Remedy, Finding] = {}
    for each in findings:
        first = first_with.setdefault(each.remedy, each)
        is_repeated = first is not each and (
            first.kind == "damaged-file" or (each.symptom_of and not each.command)
        )
        yield str(attrs.evolve(each, remedy=Remedy(f"as for {first.where}")) if is_repeated else each)


@message_class
@attrs.frozen(kw_only=True)
class FindingsRequest:
    """Requests a host's findings about its own processes."""

    wire_name = "FindingsRequest"

    host_id: str = attrs.field(validator=is_hex_id)


@message_class
@attrs.frozen(kw_only=True)
class FindingsReply:
    """The reply to `FindingsRequest`.

    Attributes:
        waits: The shards that cannot accept writes; None unless the host is the coordinator.
        problem: Why the host's processes were not checked; empty if they were.
        is_unreachable: `problem` is the error of the connection to the host's bus.
        state_write_ms: `BusStatus.state_write_ms` of a witness; 0 for a host with nodes.
    """

    wire_name = "FindingsReply"

    findings: tuple[Finding, ...] = ()
    waits: tuple[ShardWait, ...] | None = None
    problem: str = ""
    is_unreachable: bool = False
    state_write_ms: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
