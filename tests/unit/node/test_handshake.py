"""The replication handshake between a replica and its primary, with input split at any point."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pycluster.node.replication.handshake import (
    LINE_BYTES_MAX,
    AccessRefusedError,
    Handshake,
    HandshakeError,
    NotReadyError,
    ReplicaInfo,
    SyncStart,
)
from pycluster.runtime.member_login import INTERNAL_USER, MemberLogin

ID = "0123456789abcdef0123456789abcdef01234567"
CAPABILITIES = [
    "capa",
    "eof",
    "capa",
    "psync2",
    "capa",
    "xidmprecord",
    "capa",
    "pycluster-catalog-2",
    "capa",
    "restorefrom",
]
OTHER_ID = "f" * 40
REPLICA_INFO = ReplicaInfo(listening_port=7000, password="secret")
REPLIES = b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n+OK\r\n"
"""The replies to everything before PSYNC: PING, AUTH and three REPLCONFs."""


def run_handshake(replica_info: ReplicaInfo, replies: bytes) -> tuple[bytes, Handshake]:
    """Feed these replies to a new handshake; return the bytes that it sent, and the handshake."""
    handshake = Handshake(replica_info, "9.0.0")
    sent = handshake.begin()
    return sent + handshake.feed(replies), handshake


def parse_commands(raw: bytes) -> list[list[str]]:
    """Parse the sent bytes into commands."""
    commands: list[list[str]] = []
    for line in raw.decode().split("\r\n"):
        if line.startswith("*"):
            commands.append([])
        elif line and not line.startswith("$"):
            commands[-1].append(line)
    return commands


def test_empty_replica_identifies_itself_and_requests_a_full_sync() -> None:
    replica_info = ReplicaInfo(listening_port=7000, announced_host="10.0.0.1", user="ada", password="secret")
    sent, _ = run_handshake(replica_info, REPLIES + b"+OK\r\n")
    assert parse_commands(sent) == [
        ["PING"],
        ["AUTH", "ada", "secret"],
        ["REPLCONF", "listening-port", "7000"],
        ["REPLCONF", "ip-address", "10.0.0.1"],
        ["REPLCONF", *CAPABILITIES],
        ["REPLCONF", "version", "9.0.0"],
        ["PSYNC", "?", "-1"],
    ]


def test_replica_with_data_requests_the_next_offset() -> None:
    sent, handshake = run_handshake(
        ReplicaInfo(replication_id=ID, offset=41), b"+PONG\r\n+OK\r\n+OK\r\n+CONTINUE\r\n*1\r\n"
    )
    assert parse_commands(sent)[-1] == ["PSYNC", ID, "42"]
    assert handshake.start == SyncStart(full=False, replication_id=ID, offset=41, received=b"*1\r\n")


def test_psync_continue_reply_may_carry_a_new_replication_id() -> None:
    _, handshake = run_handshake(
        ReplicaInfo(replication_id=ID, offset=41),
        b"+PONG\r\n+OK\r\n+OK\r\n+CONTINUE %b\r\n" % OTHER_ID.encode(),
    )
    assert handshake.start == SyncStart(full=False, replication_id=OTHER_ID, offset=41, received=b"")


def test_cluster_primary_reports_its_run_id_and_data_version() -> None:
    replica_info = ReplicaInfo(replication_id=ID, offset=41, run_id=OTHER_ID)
    unknown = b"-ERR Unrecognized REPLCONF option: pycluster-since"
    for run_reply, since_reply, expected in [
        (b"+OK", unknown, ("", None, None)),
        (b"+OK %b 7" % ID.encode(), unknown, (ID, 7, None)),
        (b"+OK %b 7" % ID.encode(), b"+OK 900", (ID, 7, 900)),
    ]:
        replies = (b"+PONG", b"+OK", run_reply, since_reply, b"+OK", b"+CONTINUE", b"")
        _, handshake = run_handshake(replica_info, b"\r\n".join(replies))
        start = handshake.start
        assert start is not None
        assert (start.run_id, start.data_version, start.version_since) == expected


def test_keepalive_newlines_are_ignored() -> None:
    _, handshake = run_handshake(
        REPLICA_INFO, REPLIES[:-5] + b"\n\n+OK\r\n\n\n+FULLRESYNC %b 7\r\n\n" % ID.encode()
    )
    assert handshake.start == SyncStart(full=True, replication_id=ID, offset=7, received=b"\n")


def test_unrecognized_replconf_option_is_tolerated() -> None:
    unknown = b"-ERR Unrecognized REPLCONF option: version\r\n"
    _, handshake = run_handshake(REPLICA_INFO, REPLIES[:-5] + unknown + b"+FULLRESYNC %b 7\r\n" % ID.encode())
    assert handshake.start is not None


def test_noauth_reply_to_ping_is_tolerated_if_there_is_a_password() -> None:
    _, handshake = run_handshake(
        REPLICA_INFO,
        b"-NOAUTH Authentication required.\r\n+OK\r\n+OK\r\n+OK\r\n+OK\r\n+FULLRESYNC %b 0\r\n" % ID.encode(),
    )
    assert handshake.start is not None


@pytest.mark.parametrize(
    ("replies", "kind", "text"),
    [
        (b"-LOADING Redis is loading the dataset in memory\r\n", NotReadyError, "LOADING"),
        (REPLIES + b"-NOMASTERLINK Can't SYNC\r\n", NotReadyError, "NOMASTERLINK"),
        (b"+PONG\r\n-WRONGPASS invalid\r\n", AccessRefusedError, "WRONGPASS"),
        (REPLIES + b"-ERR no\r\n", HandshakeError, "rejected PSYNC: ERR no"),
        (REPLIES + b"-NOPERM no\r\n", AccessRefusedError, "NOPERM"),
        (REPLIES + b"+WHAT\r\n", HandshakeError, "unexpected reply to PSYNC"),
        (REPLIES + b"+FULLRESYNC short 1\r\n", HandshakeError, "invalid replication id"),
        (REPLIES + b"+CONTINUE\r\n", HandshakeError, "CONTINUE"),
        (b"HTTP/1.1 400 Bad Request\r\n", HandshakeError, "not a valid Redis reply"),
        (b"+" * (LINE_BYTES_MAX + 1), HandshakeError, "too long"),
    ],
)
def test_error_or_invalid_reply_raises_the_matching_exception(
    replies: bytes, kind: type[HandshakeError], text: str
) -> None:
    with pytest.raises(kind, match=text):
        run_handshake(REPLICA_INFO, replies)


def test_noauth_without_a_password_raises_access_refused() -> None:
    with pytest.raises(AccessRefusedError, match="NOAUTH"):
        run_handshake(ReplicaInfo(), b"-NOAUTH Authentication required.\r\n")


def test_misconf_reply_to_ping_is_tolerated() -> None:
    replies = b"-MISCONF Errors writing to the AOF file\r\n+OK\r\n+OK\r\n+FULLRESYNC %b 0\r\n" % ID.encode()
    _sent, handshake = run_handshake(ReplicaInfo(), replies)
    assert handshake.start is not None


CLIENT_NONCE, SERVER_NONCE = "0" * 64, "1" * 64
CLIENT_PROOF = "462241a452403d165086d20c14a78dd236eba471d519923da73fac3a71c096d4"
SERVER_PROOF = b"6789a7d511ac8555634eb6b38ccd84f392144ff1a76c8b9d3667857793ddad5f"


def log_in(replies: bytes, *, password: str = "") -> tuple[list[list[str]], Handshake]:
    """Feed these replies line by line to a cluster member's handshake; return its commands, and the
    handshake.
    """
    handshake = Handshake(ReplicaInfo(password=password), "9.0.0", MemberLogin("secret", CLIENT_NONCE))
    sent = handshake.begin()
    for line in replies.splitlines(keepends=True):
        sent += handshake.feed(line)
    return parse_commands(sent), handshake


def test_cluster_members_authenticate_each_other_by_challenge_and_proof() -> None:
    noauth, challenge = b"-NOAUTH Authentication required.\r\n", b"+%b\r\n" % SERVER_NONCE.encode()
    start = b"+FULLRESYNC %b 0\r\n" % ID.encode()
    sent, handshake = log_in(
        noauth + challenge + b"+%b\r\n+OK\r\n+OK\r\n" % SERVER_PROOF + start, password="a password"
    )
    assert handshake.start is not None
    assert sent[:4] == [
        ["PING"],
        ["AUTH", INTERNAL_USER, "CHALLENGE", CLIENT_NONCE],
        ["AUTH", INTERNAL_USER, "PROOF", CLIENT_PROOF],
        ["REPLCONF", *CAPABILITIES],
    ]
    with pytest.raises(AccessRefusedError, match="failed to authenticate with the cluster secret"):
        log_in(noauth + challenge + b"+%b\r\n" % CLIENT_PROOF.encode())


@pytest.mark.parametrize("reply", [b"-ERR syntax error\r\n", b"+OK\r\n"])
def test_password_is_not_sent_to_a_server_that_fails_the_challenge(reply: bytes) -> None:
    handshake = Handshake(ReplicaInfo(password="a password"), "9.0.0", MemberLogin("secret", CLIENT_NONCE))
    sent = handshake.begin() + handshake.feed(b"-NOAUTH no\r\n")
    with pytest.raises(AccessRefusedError):
        handshake.feed(reply)
    assert [command[0] for command in parse_commands(sent)] == ["PING", "AUTH"]


@given(cuts=st.lists(st.integers(0, 60), max_size=20), stream=st.binary(max_size=50))
def test_bytes_after_the_psync_reply_are_preserved_for_any_chunking(cuts: list[int], stream: bytes) -> None:
    replies = REPLIES + b"+FULLRESYNC %b 5\r\n" % ID.encode()
    handshake = Handshake(REPLICA_INFO, "9.0.0")
    sent, rest = handshake.begin(), replies + stream
    for size in [*cuts, len(rest)]:
        if handshake.start is None:
            sent += handshake.feed(rest[:size])
            rest = rest[size:]
    assert handshake.start is not None
    assert (handshake.start.received + rest, handshake.start.offset) == (stream, 5)
    assert [command[0] for command in parse_commands(sent)] == ["PING", "AUTH", *["REPLCONF"] * 3, "PSYNC"]
