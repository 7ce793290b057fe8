"""The password with which individually started nodes authenticate when they join a cluster."""

from collections.abc import Mapping
from hashlib import sha256

from pycluster.runtime.bind import is_loopback
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.links.probe import Target, execute, fields_of

NOT_BY_PASSWORD = "this cluster can only be joined with `pycluster up --join` and its secret"
NO_PASSWORD = (
    "joining requires a password: set --primaryauth, or --requirepass if the default user has full "
    "permissions"
)
PROTECTED = "a node in protected mode without a password can only be joined from its own host"


def guest_password(config: ClusterConfig, address: str = "") -> str:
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
        raise InputError(NOT_BY_PASSWORD)
    names = ("requirepass", "primaryauth", "protected-mode")
    questions = [("CONFIG", "GET", *names), ("ACL", "GETUSER", "default")]
    try:
        settings, user = map(fields_of, execute(Target.to(config, config.staying_nodes[0]), questions))
    except OSError as exc:
        raise SupervisorError(f"the host's node is not responding: {exc}") from exc
    return password_of(settings, user, address)


def password_of(settings: Mapping[str, object], user: Mapping[str, object], address: str) -> str:
    """Derive the join password from a node's settings and its default user. Raises `InputError`."""
    flags, passwords = (_texts(user.get(name)) for name in ("flags", "passwords"))

    def opens(password: str) -> bool:
        return "on" in flags and sha256(password.encode()).hexdigest() in passwords

    may_all = "on" in flags and (user.get("commands"), user.get("keys")) == ("+@all", "~*")
    if may_all and "nopass" in flags:
        if address and settings.get("protected-mode") == "yes" and not is_loopback(address):
            raise InputError(PROTECTED)
        return ""
    own, common = (str(settings.get(name) or "") for name in ("requirepass", "primaryauth"))
    if may_all and opens(own):
        return own
    if common and (may_all or not opens(common)):
        return common
    raise InputError(NO_PASSWORD)


def _texts(items: object) -> list[str]:
    return list(map(str, items)) if isinstance(items, list) else []
