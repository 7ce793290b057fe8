"""Gives a node the changes of common users that its host has missed, before the view that brings it data.

The supervisor makes the changes that a host takes part in, and sessions stay then, as in Redis. Of one that
the host has missed, nobody knows which sessions began after it, with a password that was revoked by then. So
all of that user are closed. That takes no supervisor, and no view waits for it.
"""

import logging
from collections.abc import Mapping
from typing import Protocol

from pycluster.cluster.messages.settings import UserNews
from pycluster.node._engine import EngineError
from pycluster.node.acl_file import AclEngine, path_of
from pycluster.runtime.redis_conf import split_words
from pycluster.runtime.user_lines import COMMON_USER, DEFAULT_USER

log = logging.getLogger(__name__)

NO_RIGHTS = "reset"
"""The rules of a user who cannot log in, and whose sessions may do nothing."""


class ClosingEngine(AclEngine, Protocol):
    """The part of the engine that knows the users and their connections; see ``Engine``."""

    def close_clients_of(self, user: bytes) -> None:
        """Close the connections of a user."""

    def close_replica_links(self) -> None:
        """Close the links of all replicas."""


class CommonUsers:
    """Follows the bus's news of users.

    Args:
        engine: Has the users.
        versions: Those of the common users that the node has started with, by their names in the charter.
    """

    def __init__(self, engine: ClosingEngine, versions: Mapping[str, int]) -> None:
        self._engine = engine
        self._versions = dict(versions)

    def handle(self, news: UserNews) -> None:
        """Take the charter's users. On return, no session has rights by a change that was missed."""
        later = [each for each in news.users if each.version > self._versions.get(each.name, -1)]
        self._versions |= {each.name: each.version for each in later}
        rules = {each.name.removeprefix(COMMON_USER): each.value for each in later}
        if rules and news.has_absent_copy:
            # A link outlives a short cut, and would then bring data faster than the bus brings users.
            self._engine.close_replica_links()
        # An ACL file says alone who there is.
        if not rules or not news.is_late or path_of(self._engine):
            return
        log.info("users have changed meanwhile, and their connections are closed: %s", ", ".join(rules))
        # They go first, with their connections, so that none keeps former rights if the new are refused.
        is_default_changed = bool(rules.get(DEFAULT_USER))
        self._give(dict.fromkeys(rules, "") | ({DEFAULT_USER: NO_RIGHTS} if is_default_changed else {}))
        if is_default_changed:
            self._engine.close_clients_of(DEFAULT_USER.encode())
        self._give(rules)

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
