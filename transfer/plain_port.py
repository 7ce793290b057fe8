"""``pycluster import --redis-port``: imports a standalone server, with all its databases, into a Redis port
or a plain port.

The port's primary becomes a replica of the source, so no commands need translating. It is promoted again once
it has caught up.
"""

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager

import attrs
import hiredis

from pycluster.client import Address, Cluster, ClusterError
from pycluster.client.options import ClientOptions
from pycluster.runtime.member_login import INTERNAL_USER
from pycluster.runtime.parsing.info import keys_by_database, parse_info_fields
from pycluster.supervisor.monitoring.connections.probe import Target, execute
from pycluster.transfer.errors import SourceError, TargetError, TransferError, VerificationError
from pycluster.transfer.freshness import FreshnessVerifier, Position, verify
from pycluster.transfer.persistence import PAUSE_EXPIRED_ERROR, persist_target
from pycluster.transfer.prepared_check import PreparedCheck
from pycluster.transfer.proxy_ports import reject_proxy_source
from pycluster.transfer.replies import decode
from pycluster.transfer.search.copier import MISSING_INDEX_HINT, IndexCopier
from pycluster.transfer.search.definitions import read_definitions
from pycluster.transfer.search.steps import run_blocking
from pycluster.transfer.sentinels import check_sentinels
from pycluster.transfer.unsupported_keys import check_key_types
from pycluster.transfer.wording import join_counted

POLL_INTERVAL_S = 0.05
TIMEOUT_S = 5.0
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
    address_remap: Callable[[tuple[str, int]], tuple[str, int]] | None = None

    def call(self, *commands: tuple[str, ...]) -> list[object]:
        """Send commands and return their replies. Raises TransferError on an error reply or a connection
        failure.
        """
        login = [("AUTH", *self.login)] if self.login else []
        try:
            target = Target(self.host, self.port, secret=self.secret)
            replies = execute(target, [*login, *commands], timeout_s=TIMEOUT_S)
        except OSError as exc:
            raise TransferError(f"{self.host}:{self.port} is not responding: {exc}") from exc
        for reply in replies:
            if isinstance(reply, hiredis.ReplyError):
                raise TransferError(f"{self.host}:{self.port}: {reply}")
        return replies[len(login) :]

    def verify(self, check: Callable[[FreshnessVerifier, Address], object]) -> None:
        """Run a freshness check on this server; raises `TransferError`."""
        user, password = self._credentials
        options = ClientOptions(username=user, password=password, address_remap=self.address_remap)
        try:
            verify(options, lambda verifier: check(verifier, Address(self.host, self.port)))
        except ClusterError as exc:
            raise TransferError(f"{self.host}:{self.port} is not responding: {exc}") from exc

    def check_sentinels(self) -> str:
        """Run `check_sentinels` on this server, and return its result. Raises `TransferError`."""
        with self.client() as client:
            return check_sentinels(client.options, Address(self.host, self.port))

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
                    connect_timeout_s=TIMEOUT_S,
                    address_remap=self.address_remap,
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
        [text] = self.call(("INFO",))
        return parse_info_fields(str(text))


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
    with _temporary_replication(source, primary_node), ExitStack() as stack:
        _wait_for_sync(primary_node, report)
        if plan.follow is not None:
            report("the cluster is replicating from the source; press Ctrl-C to cut over")
            plan.follow()
        # Connect before the pause, which would otherwise include the handshakes.
        source_client = stack.enter_context(source.client())
        source_client.connect()
        address, copied = Address(source.host, source.port), Position.from_info(primary_node.info())
        # The check reads `copied` when it runs, and so uses the final position during the pause.
        check = PreparedCheck(source_client.options, lambda each: each.check_copied_position(address, copied))
        stack.enter_context(closing(check)).prepare()
        report(f"pausing writes on the source for at most {plan.pause_ms / 1_000:g} s")
        pause_end_s = time.monotonic() + plan.pause_ms / 1_000
        source.call(("CLIENT", "PAUSE", str(plan.pause_ms), "WRITE"))
        is_verified = False
        try:
            keys = _verify_caught_up(source, primary_node, plan.pause_ms)
            copied = Position.from_info(primary_node.info())
            check.run()
            primary_node.call(("REPLICAOF", "NO", "ONE"))
            primary_node.verify(FreshnessVerifier.check_primary)
            if time.monotonic() >= pause_end_s:
                raise VerificationError(
                    "verification took longer than the write pause: try again with a longer --pause"
                )
            _copy_indexes(source_client, primary_node, report)
            if plan.cut_over and time.monotonic() >= pause_end_s:
                raise VerificationError(
                    "indexing took longer than the write pause: try again with a longer --pause"
                )
            if plan.cut_over:
                _persist(primary_node, report)
                if time.monotonic() >= pause_end_s:
                    raise VerificationError(PAUSE_EXPIRED_ERROR)
            is_verified = True
        finally:
            if not (plan.cut_over and is_verified):
                source.call(("CLIENT", "UNPAUSE"))
    if not plan.cut_over:
        _persist(primary_node, report)
    return keys


def _persist(primary_node: Server, report: Callable[[str], None]) -> None:
    """Wait until the imported data is on disk. Raises TransferError."""
    with primary_node.client() as client:
        for warning in persist_target(client.options, [Address(primary_node.host, primary_node.port)]):
            report(f"warning: {warning}")


def _copy_indexes(source: Cluster[bytes], primary_node: Server, report: Callable[[str], None]) -> None:
    """Create the search indexes that replication did not carry, as from Redis.

    Raises `TransferError`, or `ClusterError` if the source fails.
    """
    definitions = run_blocking(source, read_definitions())
    copier = IndexCopier(True, lambda text: report(f"warning: {text}"))
    with primary_node.client() as client:
        run_blocking(client, copier.copy(definitions))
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
def _temporary_replication(source: Server, primary_node: Server) -> Iterator[None]:
    """Make `primary_node` replicate from the source inside this block, and always promote it again on
    exit.
    """
    names = ("primaryuser", "primaryauth")
    before = [_get_setting(primary_node, name) for name in names]
    login = ("", *source.login)[-2:] if source.login else ("", "")
    primary_node.call(*_config_set_commands(zip(names, login, strict=True)))
    try:
        primary_node.call(("REPLICAOF", source.host, str(source.port)))
        yield
    finally:
        primary_node.call(("REPLICAOF", "NO", "ONE"), *_config_set_commands(zip(names, before, strict=True)))


def _config_set_commands(settings: Iterable[tuple[str, str]]) -> list[tuple[str, ...]]:
    return [("CONFIG", "SET", name, value) for name, value in settings]


def _get_setting(server: Server, name: str) -> str:
    [reply] = server.call(("CONFIG", "GET", name))
    return str(reply[1]) if isinstance(reply, list) and len(reply) > 1 else ""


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


def _verify_caught_up(source: Server, primary_node: Server, pause_ms: int) -> dict[int, int]:
    """Wait until `primary_node` has caught up with the source, then compare the key counts."""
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
            return keys_by_database(target_info)
        time.sleep(POLL_INTERVAL_S)
    raise VerificationError(
        "the cluster did not catch up during the write pause: try again with a longer --pause"
    )
