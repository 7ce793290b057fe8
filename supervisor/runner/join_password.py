"""The password with which individually started nodes authenticate when they join a cluster."""

from collections.abc import Mapping
from hashlib import sha256

from pycluster.runtime.bind import is_loopback
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.monitoring.connections.probe import Target, execute, reply_to_dict

SECRET_REQUIRED_ERROR = "this cluster can only be joined with `pycluster up --join` and its secret"
PASSWORD_REQUIRED_ERROR = (
    "joining requires a password: set --primaryauth, or --requirepass if the default user has full "
    "permissions"
)
PROTECTED_MODE_ERROR = "a node in protected mode without a password can only be joined from its own host"


def current_join_password(config: ClusterConfig, address: str = "") -> str:
    """Return the current join password of this host's nodes, or an empty string if none is needed. Blocks.

    A node that joins gains full access to the cluster, so the password of a restricted user is not accepted.

    Args:
        config: The config of a cluster with `takes_guests`.
        address: The address of the host that wants to join; empty if this host is the one joining.

    Raises:
        InputError: joining by password is not allowed, or not from that address.
        SupervisorError: the node does not respond.
    """
    if not config.takes_guests:
        raise InputError(SECRET_REQUIRED_ERROR)
    names = ("requirepass", "primaryauth", "protected-mode")
    commands = [("CONFIG", "GET", *names), ("ACL", "GETUSER", "default")]
    try:
        settings, user = map(
            reply_to_dict, execute(Target.for_local_node(config, config.active_nodes[0]), commands)
        )
    except OSError as exc:
        raise SupervisorError(f"the host's node is not responding: {exc}") from exc
    return derive_join_password(settings, user, address)


def derive_join_password(settings: Mapping[str, object], user: Mapping[str, object], address: str) -> str:
    """Derive the join password from a node's settings and its default user. Raises `InputError`."""
    flags, passwords = (_as_strings(user.get(name)) for name in ("flags", "passwords"))

    def is_default_user_password(password: str) -> bool:
        return "on" in flags and sha256(password.encode()).hexdigest() in passwords

    has_full_access = "on" in flags and (user.get("commands"), user.get("keys")) == ("+@all", "~*")
    if has_full_access and "nopass" in flags:
        if address and settings.get("protected-mode") == "yes" and not is_loopback(address):
            raise InputError(PROTECTED_MODE_ERROR)
        return ""
    requirepass, primaryauth = (str(settings.get(name) or "") for name in ("requirepass", "primaryauth"))
    if has_full_access and is_default_user_password(requirepass):
        return requirepass
    if primaryauth and (has_full_access or not is_default_user_password(primaryauth)):
        return primaryauth
    raise InputError(PASSWORD_REQUIRED_ERROR)


def _as_strings(items: object) -> list[str]:
    return list(map(str, items)) if isinstance(items, list) else []
