"""Compares two servers' replies to a command, and reads the tables of docs/reference/compatibility.md."""

import re
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

import attrs
from differential.wire import Argv, Frame

type Comparison = Callable[[Frame, Frame], bool]
"""Returns whether two non-error replies count as equal."""

TIME_TOLERANCE_MS = 10_000

_CONSUMER_TIMES = (b"idle", b"inactive", b"seen-time", b"active-time")

_REDIS_8_FIELDS = frozenset(
    [
        *(b"idmp-duration", b"idmp-maxsize", b"pids-tracked", b"iids-tracked", b"iids-added"),
        *(b"iids-duplicates", b"nacked-count"),
    ]
)
"""XINFO STREAM fields that pycluster and Redis 8 report but Valkey does not."""

_EXTRA_POLICIES = re.compile(rb"(?<=, noeviction), volatile-lrm, .*")
"""Matches pycluster's extra eviction policies, which follow Valkey's in the error that lists all policies."""

COMPATIBILITY_PAGE = Path(__file__).parents[2] / "docs/reference/compatibility.md"


def exact(ours: Frame, theirs: Frame) -> bool:
    """Compare byte for byte."""
    return ours == theirs


def unordered(ours: Frame, theirs: Frame) -> bool:
    """Compare byte for byte after recursively sorting every array, set and map."""
    return _sorted(ours) == _sorted(theirs)


def by_pairs(ours: Frame, theirs: Frame) -> bool:
    """Compare maps (arrays in RESP2) by keys and values, ignoring order."""
    return ours.head == theirs.head and _pairs(ours) == _pairs(theirs)


def by_type(ours: Frame, theirs: Frame) -> bool:
    """Compare only the RESP type and whether the reply is null."""
    return ours.kind == theirs.kind and ours.is_null == theirs.is_null


def by_shape(ours: Frame, theirs: Frame) -> bool:
    """Recursively compare types, lengths and map keys."""
    if not by_type(ours, theirs) or len(ours.items) != len(theirs.items):
        return False
    if ours.kind == b"%" and ours.items[::2] != theirs.items[::2]:
        return False
    return all(by_shape(one, other) for one, other in zip(ours, theirs, strict=True))


def by_keys(ours: Frame, theirs: Frame) -> bool:
    """Compare maps (arrays in RESP2) by their keys, in order, and the types of their values."""
    if ours.head != theirs.head or ours.items[::2] != theirs.items[::2]:
        return False
    return all(by_type(one, other) for one, other in zip(ours, theirs, strict=True))


def by_fields(ours: Frame, theirs: Frame) -> bool:
    """Compare lines of ``name=value`` fields by the names in the first line, in order."""
    return by_type(ours, theirs) and _field_names(ours) == _field_names(theirs)


def by_rows(ours: Frame, theirs: Frame) -> bool:
    """Compare COMMAND INFO entries like ``unordered``, ignoring notes and commands that pycluster lacks."""
    if not by_type(ours, theirs):
        return False
    if len(ours.items) != len(theirs.items):
        # No command was named, so each server listed all of its commands.
        return _same_rows(ours.items, theirs.items)
    return all(_same_row(one, other) for one, other in zip(ours, theirs, strict=True))


def ignoring_times(ours: Frame, theirs: Frame) -> bool:
    """Compare byte for byte, but allow the times of consumers and pending entries to differ by a few seconds.

    ``theirs`` may lack the stream fields that Redis 8 reports and Valkey does not.
    """
    if len(ours.items) > len(theirs.items):
        ours = without_redis_8_fields(ours)
    if not ours.items or ours.head != theirs.head:
        return ours == theirs
    for position, (one, other) in enumerate(zip(ours, theirs, strict=True)):
        is_time = _is_consumer_time(ours, position) or _is_pending_time(ours, position)
        if not (_close_times(one, other) if is_time else ignoring_times(one, other)):
            return False
    return True


def without_redis_8_fields(frame: Frame) -> Frame:
    """Return an XINFO STREAM reply without the fields that Valkey lacks."""
    items = tuple(without_redis_8_fields(item) for item in frame)
    if not any(name.text in _REDIS_8_FIELDS for name in items[::2]):
        return Frame(frame.head, frame.payload, items)
    pairs = zip(items[::2], items[1::2], strict=True)
    remaining = tuple(part for pair in pairs if pair[0].text not in _REDIS_8_FIELDS for part in pair)
    return Frame(
        frame.kind + b"%d\r\n" % (len(remaining) // (2 if frame.kind == b"%" else 1)), b"", remaining
    )


@attrs.frozen
class Within:
    """Compares integers, or arrays of them, allowing a difference of ``tolerance``. Values below 1 must be
    equal.
    """

    tolerance: int

    def __call__(self, ours: Frame, theirs: Frame) -> bool:
        """Return whether the replies are within the tolerance."""
        if ours.items and ours.head == theirs.head:
            return all(self(one, other) for one, other in zip(ours, theirs, strict=True))
        if ours.kind != b":" or theirs.kind != b":":
            return ours == theirs
        one, other = int(ours.text), int(theirs.text)
        return one == other or (one > 0 and other > 0 and abs(one - other) <= self.tolerance)

    def widened(self, skew_s: float) -> Within:
        """Return a copy with a larger tolerance, for times from servers that ran ``skew_s`` seconds
        apart.
        """
        return Within(round(self.tolerance * (1 + skew_s)))


_WEAKER_COMPARISONS: dict[str, Comparison] = {
    # The order is unspecified. test_hashes.py and test_sets.py check the order of compact encodings.
    "KEYS, HKEYS, HVALS, SMEMBERS, SINTER, SUNION, SDIFF": unordered,
    "CLIENT TRACKINGINFO, CONFIG GET, FUNCTION LIST": unordered,
    "HGETALL": by_pairs,
    # The generated sequences pop either no members or all of them.
    "SPOP": unordered,
    # The reply is random.
    "RANDOMKEY, ACL GENPASS": by_type,
    "HRANDFIELD, SRANDMEMBER, ZRANDMEMBER": by_shape,
    # The servers execute a command at slightly different times.
    "TTL, EXPIRETIME, HTTL, HEXPIRETIME": Within(2),
    "PTTL, PEXPIRETIME, HPTTL, HPEXPIRETIME": Within(2000),
    "XPENDING, XINFO STREAM, XINFO CONSUMERS": ignoring_times,
    "TIME, LASTSAVE": by_shape,
    # The values depend on timing, the allocator or the connection. test_acl.py and test_info.py compare the
    # fields of ACL LOG and INFO.
    "OBJECT IDLETIME, OBJECT FREQ, MEMORY USAGE, CLIENT ID, ACL LOG, INFO": by_type,
    "SLOWLOG GET, SLOWLOG LEN, COMMANDLOG GET, COMMANDLOG LEN": by_type,
    "LATENCY LATEST, LATENCY HISTORY, LATENCY RESET": by_type,
    "CLIENT INFO, CLIENT LIST": by_fields,
    # pycluster has its own name, help texts, modules and additional commands. test_command_table.py and
    # test_acl.py compare the commands and categories that both servers have.
    "HELLO": by_keys,
    "HELP, XGROUP HELP, XINFO HELP, MODULE LIST, ACL CAT": by_type,
    "COMMAND, COMMAND COUNT, COMMAND LIST, COMMAND DOCS": by_type,
    "COMMAND INFO": by_rows,
    # The payload has RDB version 10, so that Redis 7.0 can restore it.
    "FUNCTION DUMP": by_type,
}
"""The comparisons for replies that cannot be compared byte for byte, by comma-separated command names."""


@attrs.frozen
class Rules:
    """Comparisons by command name. Commands without an entry are compared byte for byte."""

    by_command: Mapping[bytes, Comparison]

    def equal(self, argv: Argv, ours: Frame, theirs: Frame, *, skew_s: float = 0.0) -> bool:
        """Return whether the two replies are equivalent.

        Errors must be equal, except for embedded line feeds and pycluster's extra eviction policies.
        """
        if ours == theirs:
            return True
        if ours.is_error or theirs.is_error:
            text = _EXTRA_POLICIES.sub(b"", ours.text)
            return ours.is_error and theirs.is_error and text == theirs.text.replace(b"\n", b" ")
        compare = self.by_command.get(self._name(argv), exact)
        if isinstance(compare, Within):
            compare = compare.widened(skew_s)
        return compare(ours, theirs)

    def _name(self, argv: Argv) -> bytes:
        """Return the rule name: the command, plus the subcommand if the command has per-subcommand rules."""
        name = argv[0].upper()
        if len(argv) == 2 and argv[1].upper() == b"HELP":
            return b"HELP"
        is_container = any(command.startswith(name + b" ") for command in self.by_command)
        return b" ".join(argv[:2]).upper() if is_container else name


@attrs.frozen
class Difference:
    """A row of the table of intentional differences: a command line and each server's reply."""

    command: str
    oracle_reply: str
    subject_reply: str
    reason: str


def load_rules() -> Rules:
    """Return the rules that apply unless a test needs its own."""
    return Rules(
        {
            command.encode(): comparison
            for commands, comparison in _WEAKER_COMPARISONS.items()
            for command in commands.split(", ")
        }
    )


def load_differences(page: Path = COMPATIBILITY_PAGE) -> list[Difference]:
    """Parse the table after the ``differences`` marker."""
    return [
        Difference(command.strip("`"), oracle.strip("`"), subject.strip("`"), reason)
        for command, oracle, subject, reason in _table(page.read_text(), "differences")
    ]


def load_missing(page: Path = COMPATIBILITY_PAGE, *, table: str = "missing") -> set[str]:
    """Return the commands in the table after the marker ``table``, with subcommands as ``container|name``."""
    rows = _table(page.read_text(), table)
    return {name.strip("`").lower().replace(" ", "|") for names, _ in rows for name in names.split(", ")}


def _table(page: str, name: str) -> Iterator[list[str]]:
    """Yield the body rows of the Markdown table between ``<!-- name -->`` and ``<!-- end -->``."""
    inside = page.split(f"<!-- {name} -->", 1)[1].split("<!-- end -->", 1)[0]
    for line in inside.strip().splitlines()[2:]:
        yield [cell.strip().replace("\\|", "|") for cell in re.split(r"(?<!\\)\|", line.strip().strip("|"))]


def _close_times(ours: Frame, theirs: Frame) -> bool:
    """Return whether two times are within the tolerance. Negative values mean "no time" and must be equal."""
    one, other = int(ours.text), int(theirs.text)
    return one == other or (min(one, other) >= 0 and abs(one - other) <= TIME_TOLERANCE_MS)


def _is_consumer_time(frame: Frame, position: int) -> bool:
    """Return whether the item is the value of a consumer time field."""
    return position > 0 and frame.items[position - 1].text in _CONSUMER_TIMES


def _is_pending_time(frame: Frame, position: int) -> bool:
    """Return whether the item is the time in a pending entry (ID, optional consumer or fields, time,
    deliveries).
    """
    kinds = b"".join(item.kind for item in frame)
    return kinds in (b"$::", b"$$::", b"$*::") and position == len(kinds) - 2


def _pairs(frame: Frame) -> list[bytes]:
    return sorted(key.raw + value.raw for key, value in zip(frame.items[::2], frame.items[1::2], strict=True))


def _sorted(frame: Frame) -> bytes:
    items = [_sorted(item) if item.items else item.head + item.payload for item in frame.items]
    if frame.kind in b"%|":
        items = sorted(key + value for key, value in zip(items[::2], items[1::2], strict=True))
    elif frame.kind in b"*~":
        items.sort()
    return frame.head + frame.payload + b"".join(items)


SUBCOMMANDS = 9
"""The index of the subcommands in a COMMAND INFO entry."""

EXTRA_COMMANDS = {
    b"client|consistency",
    b"client|unixsocket",
    b"cluster|importlink",
    b"getorlock",
    b"memory|compression-estimate",
    b"once",
    *(b"restorechunk", b"restorefrom"),
    *(b"hotkeys", b"hotkeys|get", b"hotkeys|help", b"hotkeys|reset", b"hotkeys|start"),
    *(b"hotkeys|sample", b"hotkeys|stop", b"hotkeys|top"),
    *(b"delex", b"digest", b"increx", b"xackdel", b"xcfgset", b"xdelex", b"xidmprecord", b"xnack"),
    *(b"sentinel", b"sentinel|ckquorum", b"sentinel|get-master-addr-by-name", b"sentinel|help"),
    *(b"sentinel|master", b"sentinel|masters", b"sentinel|replicas", b"sentinel|sentinels"),
    *(b"sentinel|slaves", b"sentinel|myid", b"sentinel|primary", b"sentinel|primaries"),
    b"sentinel|get-primary-addr-by-name",
}
"""pycluster commands that Valkey lacks."""

MODULE_CATEGORIES = {
    b"json": b"json.",
    b"search": b"ft.",
    b"bloom": b"bf.",
    b"cuckoo": b"cf.",
    b"cms": b"cms.",
    b"topk": b"topk.",
    b"tdigest": b"tdigest.",
}
"""The ACL categories of the commands that Redis and Valkey implement in modules, with their name prefixes."""


def is_module_command(name: bytes) -> bool:
    """Return whether a command belongs to a module, which Valkey does not load."""
    # Only the vector set commands start with a V. They have no ACL category of their own.
    return name.lower().startswith((*MODULE_CATEGORIES.values(), b"v"))


def is_extra_command(name: bytes) -> bool:
    """Return whether a command is one that pycluster has and Valkey lacks."""
    return name.lower() in EXTRA_COMMANDS or is_module_command(name)


def row_fields(row: Frame) -> tuple[Frame, ...]:
    """Return the fields of a COMMAND INFO entry, without its subcommands and the notes of key
    specifications.
    """
    return tuple(_without_notes(field) for field in row.items[:SUBCOMMANDS])


def _same_row(ours: Frame, theirs: Frame) -> bool:
    if ours.is_null or theirs.is_null:
        return ours == theirs
    fields = zip(row_fields(ours), row_fields(theirs), strict=True)
    subcommands = (tuple(row.items[SUBCOMMANDS]) for row in (ours, theirs))
    return all(unordered(one, other) for one, other in fields) and _same_rows(*subcommands)


def _same_rows(ours: tuple[Frame, ...], theirs: tuple[Frame, ...]) -> bool:
    """Return whether each of our entries matches their entry of the same name."""
    by_name = {row.items[0].text: row for row in theirs}
    shared = [row for row in ours if not is_extra_command(row.items[0].text)]
    return all(row.items[0].text in by_name and _same_row(row, by_name[row.items[0].text]) for row in shared)


def _without_notes(frame: Frame) -> Frame:
    items = tuple(_without_notes(item) for item in frame)
    if items and items[0].text == b"notes":
        items = items[2:]
        # The header counts elements for an array but pairs for a map.
        new_count = int(frame.head[1:-2]) - (1 if frame.kind == b"%" else 2)
        return Frame(b"%s%d\r\n" % (frame.kind, new_count), frame.payload, items)
    return Frame(frame.head, frame.payload, items)


def _field_names(frame: Frame) -> list[list[bytes]]:
    lines = frame.text.splitlines()
    return [[word.split(b"=", 1)[0] for word in line.split(b" ")] for line in lines[:1]]
