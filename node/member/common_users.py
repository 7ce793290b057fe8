"""Gives a node the changes of common users that its host has missed, before the view that brings it data.

The supervisor makes the changes that a host takes part in, and sessions stay then, as in Redis. Of one that
the host has missed, nobody knows which sessions began after it, with a password that was revoked by then. So
all of that user are closed. That takes no supervisor, and no view waits for it.
"""

import logging
from collections.abc import Awaitable, Callable, Mapping

import trio

from pycluster.cluster.messages.settings import UserNews
from pycluster.node._engine import Engine, EngineError
from pycluster.node.acl_file import AclEngine, path_of
from pycluster.node.replication.handshake import HandshakeError
from pycluster.node.replication.link_stream import open_link
from pycluster.node.replication.member_link import ask_as_member
from pycluster.node.spec import NodeSpec
from pycluster.runtime.bind import main_host
from pycluster.runtime.client_sockets import socket_path
from pycluster.runtime.member_login import Words
from pycluster.runtime.redis_conf import split_words
from pycluster.runtime.user_lines import COMMON_USER, DEFAULT_USER

log = logging.getLogger(__name__)

RETRY_S = 0.1
ANSWER_S = 5.0
NO_RIGHTS = "reset"
"""The rules of a user who cannot log in, and whose sessions may do nothing."""
_LOOPBACK = {"0.0.0.0": "127.0.0.1", "*": "127.0.0.1", "::": "::1"}


class CommonUsers:
    """Follows the bus's news of users; the default user has its rights back only while :meth:`run` runs.

    Args:
        engine: Has the users.
        versions: Those of the common users that the node has started with, by their names in the charter.
        close_clients: Runs CLIENT KILL with a filter; returns what went wrong, if anything.
    """

    def __init__(
        self, engine: AclEngine, versions: Mapping[str, int], close_clients: Callable[[Words], Awaitable[str]]
    ) -> None:
        self._engine = engine
        self._versions = dict(versions)
        self._close_clients = close_clients
        self._default_rules = ""
        self._is_default_barred = self._has_absent_copy = False
        self._has_work = trio.Event()

    def handle(self, news: UserNews) -> None:
        """Take the charter's users. On return, no session has rights by a change that was missed."""
        later = [each for each in news.users if each.version > self._versions.get(each.name, -1)]
        self._versions |= {each.name: each.version for each in later}
        rules = {each.name.removeprefix(COMMON_USER): each.value for each in later}
        self._default_rules = rules.get(DEFAULT_USER, self._default_rules)
        if rules and news.has_absent_copy:
            self._has_absent_copy = True
            self._has_work.set()
        # An ACL file says alone who there is.
        if not rules or not news.is_late or path_of(self._engine):
            return
        log.info("users have changed meanwhile, and their connections are closed: %s", ", ".join(rules))
        # The engine closes the connections of a user who goes. The default user cannot go, so it has no
        # rights until a command has closed its connections.
        barred = {DEFAULT_USER: NO_RIGHTS} if rules.get(DEFAULT_USER) else {}
        self._give(dict.fromkeys(rules, "") | barred)
        self._give(rules | barred)
        if barred:
            self._is_default_barred = True
            self._has_work.set()

    async def run(self) -> None:
        """Close the connections that only a command can close, until cancelled."""
        while True:
            await self._has_work.wait()
            self._has_work = trio.Event()
            if self._has_absent_copy:
                self._has_absent_copy = False
                # A link outlives a short cut, and would then bring data faster than the bus brings users.
                # Replicas that are there connect again, and go on where they were.
                await self._close(("TYPE", "replica"))
            if self._is_default_barred:
                # Nobody logs in meanwhile, so once is enough for all news until then.
                await self._close(("USER", DEFAULT_USER))
                self._is_default_barred = False
                self._give({DEFAULT_USER: self._default_rules})

    async def _close(self, which: Words) -> None:
        level = logging.WARNING
        while problem := await self._close_clients(which):
            log.log(level, "cannot close connections (%s), trying again: %s", " ".join(which), problem)
            level = logging.DEBUG
            await trio.sleep(RETRY_S)

    def _give(self, rules: Mapping[str, str]) -> None:
        """Give users these rules in place of theirs; one without rules goes, and all others stay."""
        present = self._engine.users_text().decode("utf-8", "surrogateescape").split("\n")
        lines = [line for line in present if line and line.split(" ")[1] not in rules]
        lines += [" ".join(["user", name, *split_words(each)]) for name, each in rules.items() if each]
        try:
            self._engine.load_users("\n".join(lines).encode("utf-8", "surrogateescape"), "the charter")
        except EngineError as exc:
            # As with rules of a later version. These users stay locked out, and the others are served.
            log.error("cannot follow the cluster's users: %s", exc)


async def close_clients(engine: Engine, spec: NodeSpec, which: Words) -> str:
    """Have the node run CLIENT KILL with this filter; returns what went wrong, if anything."""
    host, path = main_host(spec.bind), socket_path(spec.bus_socket.parent, spec.port)
    try:
        with trio.fail_after(ANSWER_S):
            link = await open_link(
                engine, _LOOPBACK.get(host, host), spec.port, is_member=True, unix_path=path
            )
            async with link:
                line, _rest = await ask_as_member(link, engine.secret, ("CLIENT", "KILL", *which))
    except (OSError, EngineError, HandshakeError, trio.BrokenResourceError, trio.TooSlowError) as exc:
        return str(exc) or "no answer"
    return "" if line.startswith(":") else line
