"""``pycluster import --redis-port``: imports a standalone server, with all its databases, into a Redis port
or a plain port.

The port's primary becomes a replica of the source, so no commands need translating. It is promoted again once
it has caught up.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from typing import Any

import attrs

from pycluster.client import Address, Cluster, ClusterError, ResponseError
from pycluster.client.connections.connection import Connection
from pycluster.client.options import ClientOptions
from pycluster.runtime import clock
from pycluster.runtime.bind import is_foreign_ip, resolve_bind
from pycluster.runtime.member_login import INTERNAL_USER
from pycluster.runtime.parsing.info import keys_by_database, parse_info_fields
from pycluster.transfer.errors import SourceError, TargetError, TransferError, VerificationError
from pycluster.transfer.freshness import FreshnessVerifier, Position, verify
from pycluster.transfer.persistence import PAUSE_EXPIRED_ERROR, TargetPersister
from pycluster.transfer.prepared_check import PreparedCheck
from pycluster.transfer.proxy_ports import reject_proxy_source
from pycluster.transfer.replies import decode, reply_to_dict
from pycluster.transfer.search.copier import MISSING_INDEX_HINT, IndexCopier
from pycluster.transfer.search.definitions import Definitions, read_definitions
from pycluster.transfer.search.prefetch import PrefetchedReads
from pycluster.transfer.search.steps import run_blocking
from pycluster.transfer.sentinels import check_sentinels
from pycluster.transfer.tls_tunnel import TlsTunnel
from pycluster.transfer.unsupported_keys import check_key_types
from pycluster.transfer.wording import join_counted

POLL_INTERVAL_S = 0.05
TIMEOUT_MS = 5_000
LINK_DOWN_TIMEOUT_S = 30.0
"""The import fails if the replication link stays down for this long."""


@attrs.frozen(kw_only=True)
class Server:
    """A server's address and credentials. ``login`` holds the AUTH arguments, if any.

    A pycluster node is authenticated with the cluster's ``secret`` instead.
    """

    host: str
    port: int
    login: tuple[str, ...] = attrs.field(default=(), repr=False)
    secret: str = attrs.field(default="", repr=False)
    tls: Mapping[str, Any] = attrs.field(factory=dict, repr=False)
    """The client's `ssl` arguments."""
    address_remap: Callable[[tuple[str, int]], tuple[str, int]] | None = None

    @property
    def address(self) -> Address:
        """The server's host and port."""
        return Address(self.host, self.port)

    @property
    def options(self) -> ClientOptions:
        """The options for a connection to the server."""
        with self.client() as client:
            return client.options

    def call(self, *commands: tuple[str, ...]) -> list[Any]:
        """Run `_Session.call` on a new connection."""
        with closing(_Session(self)) as session:
            return session.call(*commands)

    def verify(self, check: Callable[[FreshnessVerifier, Address], object]) -> None:
        """Run a freshness check on this server; raises `TransferError`."""
        with _translating_errors(self.address):
            verify(self.options, lambda verifier: check(verifier, self.address))

    def check_sentinels(self) -> str:
        """Run `check_sentinels` on this server, and return its result. Raises `TransferError`."""
        with self.client() as client:
            return check_sentinels(client.options, self.address)

    @contextmanager
    def client(self) -> Iterator[Cluster[bytes]]:
        """Yield a client whose replies are bytes. Its errors are raised as `TransferError`."""
        user, password = self._credentials
        try:
            with closing(
                Cluster(
                    self.host,
                    self.port,
                    username=user,
                    password=password,
                    connect_timeout_s=TIMEOUT_MS / 1_000,
                    address_remap=self.address_remap,
                    **self.tls,
                )
            ) as client:
                yield client
        except ClusterError as exc:
            raise TransferError(f"{self.host}:{self.port}: {exc}") from exc

    @property
    def _credentials(self) -> tuple[str | None, ...]:
        return (INTERNAL_USER, self.secret) if self.secret else (None, None, *self.login)[-2:]

    def info(self) -> dict[str, str]:
        """Return the fields of INFO."""
        with closing(_Session(self)) as session:
            return session.info()


class _Session:
    """One connection to a server, which keeps the handshake out of the write pause."""

    def __init__(self, server: Server) -> None:
        self._address = server.address
        with _translating_errors(self._address):
            deadline_ms = clock.monotonic_ms() + TIMEOUT_MS
            self._connection = Connection.open(server.address, server.options, deadline_ms=deadline_ms)

    def call(self, *commands: tuple[str, ...]) -> list[Any]:
        """Return the replies to `commands`. Raises `TransferError` on an error reply or a lost connection."""
        with _translating_errors(self._address):
            replies = self._connection.call_many(commands, TIMEOUT_MS)
        for reply in replies:
            if isinstance(reply, ResponseError):
                raise TransferError(f"{self._address}: {reply.message}")
        return replies

    def info(self) -> dict[str, str]:
        [text] = self.call(("INFO",))
        return parse_info_fields(decode(text))

    def close(self) -> None:
        self._connection.close()


@contextmanager
def _translating_errors(address: Address) -> Iterator[None]:
    try:
        yield
    except ClusterError as exc:
        raise TransferError(f"{address} is not responding: {exc}") from exc


@attrs.frozen(kw_only=True)
class PlainPortImportPlan:
    """The import options. See :class:`pycluster.transfer.run.ImportPlan`."""

    port: int
    """The Redis port or plain port that receives the data."""
    replace: bool
    cut_over: bool
    pause_ms: int
    follow: Callable[[], None] | None = None
    """Blocks until the user stops following. None without ``--follow``."""


def import_into_plain_port(
    source: Server, target: Server, plan: PlainPortImportPlan, report: Callable[[str], None]
) -> dict[int, int]:
    """Import all data, and return the key count of each database.

    Raises:
        TransferError: the import is not possible or failed. The source is unchanged.
    """
    primary_node = _preflight(source, target, plan)
    if result := source.check_sentinels():
        report(result)
    target_check = PreparedCheck(primary_node.options, lambda each: each.check_primary(primary_node.address))
    with ExitStack() as stack:
        source_client = stack.enter_context(source.client())
        # The trial run needs a primary, so it precedes the replication.
        stack.enter_context(closing(target_check)).prepare()
        upstream = stack.enter_context(_plaintext_source(source, primary_node, report))
        promote = stack.enter_context(_temporary_replication(upstream, primary_node))
        _wait_for_sync(primary_node, report)
        if plan.follow is not None:
            report("the cluster is replicating from the source; press Ctrl-C to cut over")
            plan.follow()
        # Connect before the pause, which would otherwise include the handshakes.
        source_reads, target_reads = PrefetchedReads(), PrefetchedReads(("FT._LIST",), ("FT._CATALOG",))
        run_blocking(source_client, source_reads.wrap(read_definitions()))
        for reads, server in ((source_reads, source), (target_reads, primary_node)):
            stack.enter_context(closing(reads)).connect(server.address, server.options)
        persister = stack.enter_context(closing(TargetPersister(primary_node.options)))
        persister.prepare([primary_node.address])
        copied = Position.from_info(primary_node.info())
        # The check reads `copied` when it runs, and so uses the final position during the pause.
        check = PreparedCheck(source.options, lambda each: each.check_copied_position(source.address, copied))
        stack.enter_context(closing(check)).prepare()
        source_session = stack.enter_context(closing(_Session(source)))
        target_session = stack.enter_context(closing(_Session(primary_node)))
        report(f"pausing writes on the source for at most {plan.pause_ms / 1_000:g} s")
        pause_end_s = time.monotonic() + plan.pause_ms / 1_000
        source_session.call(("CLIENT", "PAUSE", str(plan.pause_ms), "WRITE"))
        try:
            target_info = _verify_caught_up(source_session, target_session, plan.pause_ms)
            copied = Position.from_info(target_info)
            check.run()
            promote(target_session)
            with _translating_errors(primary_node.address):
                target_check.run()
            if time.monotonic() >= pause_end_s:
                raise VerificationError(
                    "verification took longer than the write pause: try again with a longer --pause"
                )
            source_reads.fetch()
            target_reads.fetch()
            definitions = run_blocking(source_client, source_reads.wrap(read_definitions()))
            _copy_indexes(definitions, primary_node, target_reads, report)
            if plan.cut_over and time.monotonic() >= pause_end_s:
                raise VerificationError(
                    "indexing took longer than the write pause: try again with a longer --pause"
                )
            if not plan.cut_over:
                source_session.call(("CLIENT", "UNPAUSE"))
            with _translating_errors(primary_node.address):
                for warning in persister.run([primary_node.address]):
                    report(f"warning: {warning}")
            if plan.cut_over and time.monotonic() >= pause_end_s:
                raise VerificationError(PAUSE_EXPIRED_ERROR)
        except BaseException:
            # The session may be broken.
            source.call(("CLIENT", "UNPAUSE"))
            raise
    return keys_by_database(target_info)


@contextmanager
def _plaintext_source(
    source: Server, primary_node: Server, report: Callable[[str], None]
) -> Iterator[Server]:
    """Yield the server from which `primary_node` replicates: `source`, or a tunnel if it uses TLS."""
    if (context := source.options.ssl_context) is None:
        yield source
        return
    if all(map(is_foreign_ip, resolve_bind(primary_node.host))):
        raise TargetError(f"with a TLS source, run the import on the primary's host, {primary_node.host}")
    if _get_setting(primary_node, "tls-replication") == "yes":
        raise TargetError("the import encrypts the link to the source itself: set tls-replication to no")
    tunnel = TlsTunnel(source.address, context, source.login, report)
    with tunnel.running() as address:
        yield Server(host=address.host, port=address.port, login=(tunnel.password,))


def _copy_indexes(
    definitions: Definitions, primary_node: Server, reads: PrefetchedReads, report: Callable[[str], None]
) -> None:
    """Create the search indexes that replication did not carry, as from Redis. Raises `TransferError`."""
    copier = IndexCopier(True, lambda text: report(f"warning: {text}"))
    with primary_node.client() as client:
        run_blocking(client, reads.wrap(copier.copy(definitions)))
        copier.wait_for_backfill(client)
    # The copier skips the indexes that replication has carried, but those were copied too.
    if names := sorted(definitions.indexes.keys() - copier.missing.keys()):
        report(f"search indexes were copied: {join_counted([decode(name) for name in names])}")
    if copier.missing:
        raise VerificationError(f"all keys were copied, but {copier.failure_reason}; {MISSING_INDEX_HINT}")


def _preflight(source: Server, target: Server, plan: PlainPortImportPlan) -> Server:
    """Run the preflight checks. Return the plain port's primary, addressed by its own node port."""
    source_info, target_info = source.info(), target.info()
    reject_proxy_source(source_info)
    if source_info.get("cluster_enabled") == "1":
        raise SourceError("the source is a cluster: omit --redis-port to import it into the cluster's slots")
    if source_info.get("role") == "slave":
        primary = f"{source_info.get('master_host')}:{source_info.get('master_port')}"
        raise SourceError(f"the source is a replica: import from its primary, {primary}")
    if source_info.get("run_id") == target_info.get("run_id"):
        raise TargetError("source and target are the same server")
    if (keys := sum(keys_by_database(target_info).values())) and not plan.replace:
        raise TargetError(
            f"port {plan.port} already has data (keys: {keys}): use --replace to replace it with "
            "the source's data"
        )
    source.verify(FreshnessVerifier.check_primary)
    with source.client() as client:
        check_key_types(client, sorted(keys_by_database(source_info)))
    primary_node = attrs.evolve(target, port=int(target_info["tcp_port"]))
    primary_node.verify(FreshnessVerifier.check_quorum)
    return primary_node


@contextmanager
def _temporary_replication(source: Server, primary_node: Server) -> Iterator[Callable[[_Session], None]]:
    """Make `primary_node` replicate from the source inside this block.

    Yields a function that promotes the node and restores its settings. Otherwise, the exit does that.
    """
    names = ("primaryuser", "primaryauth")
    before = [_get_setting(primary_node, name) for name in names]
    login = ("", *source.login)[-2:] if source.login else ("", "")
    is_promoted = False

    def promote(node: Server | _Session) -> None:
        nonlocal is_promoted
        node.call(("REPLICAOF", "NO", "ONE"), *_config_set_commands(zip(names, before, strict=True)))
        is_promoted = True

    primary_node.call(*_config_set_commands(zip(names, login, strict=True)))
    try:
        primary_node.call(("REPLICAOF", source.host, str(source.port)))
        yield promote
    finally:
        if not is_promoted:
            promote(primary_node)


def _config_set_commands(settings: Iterable[tuple[str, str]]) -> list[tuple[str, ...]]:
    return [("CONFIG", "SET", name, value) for name, value in settings]


def _get_setting(server: Server, name: str) -> str:
    [reply] = server.call(("CONFIG", "GET", name))
    return decode(next(iter(reply_to_dict(reply).values()), ""))


def _wait_for_sync(primary_node: Server, report: Callable[[str], None]) -> None:
    """Wait until the full sync is complete and the replication link is up."""
    lost_s, reported = time.monotonic(), False
    while (state := primary_node.info()).get("master_link_status") != "up":
        if state.get("role") != "slave":
            raise TargetError("the port failed over to another node: run the import again")
        if state.get("master_sync_in_progress") == "1":
            lost_s = time.monotonic()
            if not reported:
                report("copying all data")
                reported = True
        elif time.monotonic() - lost_s > LINK_DOWN_TIMEOUT_S:
            raise SourceError(f"cannot replicate from the source: see the log of node {primary_node.port}")
        time.sleep(POLL_INTERVAL_S)


def _verify_caught_up(source: _Session, primary_node: _Session, pause_ms: int) -> dict[str, str]:
    """Wait until `primary_node` has caught up, compare the key counts, and return its INFO."""
    deadline_s = time.monotonic() + pause_ms / 1_000
    while time.monotonic() < deadline_s:
        source_info, target_info = source.info(), primary_node.info()
        if target_info.get("master_link_status") != "up":
            raise VerificationError(
                "the replication link to the source was lost during the write pause: try again"
            )
        if int(target_info["slave_repl_offset"]) >= int(source_info["master_repl_offset"]):
            if keys_by_database(source_info) != keys_by_database(target_info):
                raise VerificationError(
                    "key counts by database differ: the source has "
                    f"{keys_by_database(source_info)}, the cluster has "
                    f"{keys_by_database(target_info)}"
                )
            return target_info
        time.sleep(POLL_INTERVAL_S)
    raise VerificationError(
        "the cluster did not catch up during the write pause: try again with a longer --pause"
    )
