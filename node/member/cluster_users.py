"""Applies the cluster-wide user changes that this host missed, before the node gets a view that lets it
receive data.

If the host takes part in a change, the supervisor applies the change and sessions stay open, as in Redis.
After a missed change, some sessions may have authenticated with a password that was already revoked, so all
sessions of the changed user are closed. Applying missed changes needs no supervisor and does not delay any
view.
"""

import logging
from collections.abc import Mapping

from pycluster.cluster.messages.settings import UsersUpdate
from pycluster.node._engine import Engine, EngineError
from pycluster.node.acl_file import acl_file_path, replace_users, user_lines
from pycluster.runtime.user_lines import DEFAULT_USER, USER_SETTING_PREFIX

log = logging.getLogger(__name__)

NO_PERMISSIONS_RULES = "reset"
"""The rules for a user that cannot log in and has no permissions."""
LOGGED_USERS_MAX = 20


class ClusterUsers:
    """Applies user updates from the bus.

    Args:
        engine: The engine that holds the users.
        versions: The settings version of each user at node startup, by its name in the cluster map.
        settings_version: The version of the node's settings at startup.
    """

    def __init__(self, engine: Engine, versions: Mapping[str, int], settings_version: int) -> None:
        self._engine = engine
        self._versions = dict(versions)
        self._seen_version = settings_version
        """The node has received all deletions up to this settings version."""
        self.committed: dict[str, str] = {}
        """The rules of each cluster-wide user, by its name in the cluster map."""

    def handle(self, update: UsersUpdate) -> None:
        """Apply the cluster map's users. Afterwards, no session has permissions that a missed change
        revoked.
        """
        deleted = self._forget_dropped(update)
        self._seen_version = max(self._seen_version, update.horizon, *(each.version for each in update.users))
        self.committed |= {each.name: each.value for each in update.users}
        newer = [each for each in update.users if each.version > self._versions.get(each.name, -1)]
        self._versions |= {each.name: each.version for each in newer}
        rules = dict.fromkeys(deleted, "")
        rules |= {each.name.removeprefix(USER_SETTING_PREFIX): each.value for each in newer}
        if rules and update.has_fenced_replica:
            # A replication link can survive a brief partition, and would then deliver data before the bus
            # delivers the users.
            self._engine.close_replica_links()
        # If there is an ACL file, it alone defines the users.
        if not rules or not update.missed_change or acl_file_path(self._engine):
            return
        names = ", ".join([*rules][:LOGGED_USERS_MAX]) + (", ..." if len(rules) > LOGGED_USERS_MAX else "")
        log.info("closing the connections of users whose changes this host missed: %s", names)
        # Delete the users and their connections first, so that no user keeps its old permissions if the new
        # rules are rejected.
        is_default_changed = bool(rules.get(DEFAULT_USER))
        self._set_rules(
            dict.fromkeys(rules, "") | ({DEFAULT_USER: NO_PERMISSIONS_RULES} if is_default_changed else {})
        )
        if is_default_changed:
            self._engine.close_clients_of(DEFAULT_USER.encode())
        self._set_rules(rules)

    def _forget_dropped(self, update: UsersUpdate) -> list[str]:
        """Forget the entries that the map has dropped. Return the users whose tombstones never arrived."""
        names = [*update.dropped]
        if update.horizon:
            listed = {*update.local_users, *(each.name for each in update.users)}
            known = {name for name, each in self._versions.items() if each < update.horizon}
            if update.horizon > self._seen_version:
                # A missed tombstone may also name a user that was created on this node alone.
                users = user_lines(self._engine).keys() - {DEFAULT_USER}
                known |= {USER_SETTING_PREFIX + name for name in users}
            names += sorted(known - listed)
        deleted = []
        for name in names:
            self._versions.pop(name, None)
            if self.committed.pop(name, None) != "":
                deleted.append(name.removeprefix(USER_SETTING_PREFIX))
        return deleted

    def _set_rules(self, rules: Mapping[str, str]) -> None:
        try:
            replace_users(self._engine, rules)
        except EngineError as exc:
            # For example, rules from a newer version. The affected users stay locked out, and the others
            # still work.
            log.error("cannot apply the cluster-wide users: %s", exc)
