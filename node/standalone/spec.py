"""The options of a standalone node. Like `standalone`, this module must not import trio or attrs."""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from pycluster.node._engine import Engine
from pycluster.runtime.lifecycle import service_manager

if TYPE_CHECKING:
    from pycluster.node.commands.config import SettingsFile


class StandaloneSpec(NamedTuple):
    """The options of a standalone node.

    Attributes:
        settings: Redis-style setting names and values, except for the next three.
        bind: The addresses to listen on, in the format of ``--bind``.
        port: The TCP port. 0 picks a free one, and None listens only on a Unix socket.
        tls_port: An additional TLS-only port, or 0.
        memcached_port: A port for memcached clients, or 0.
        primary: The host and port to replicate from at startup, until REPLICAOF changes it.
        saves_by_default: The save points in ``settings`` are only a default. Unless ``appendonly`` is given,
            the node then has an AOF too. If another node has locked the snapshot, this node uses one that is
            named after its port.
        exit_if_save_fails: Whether a signal stops the node even if it cannot save its data.
        renamed: Maps command names to new names. An empty name disables the command.
        config_file: The configuration file that INFO reports; empty if there is none.
        settings_file: The file that CONFIG REWRITE updates, or None.
        on_listening: Called when clients can connect.
        on_ready: Called once the data is loaded.
    """

    settings: Mapping[str, str]
    bind: str
    port: int | None
    tls_port: int = 0
    memcached_port: int = 0
    primary: tuple[str, int] | None = None
    saves_by_default: bool = False
    exit_if_save_fails: bool = True
    renamed: Mapping[str, str] = frozendict()
    config_file: str = ""
    settings_file: SettingsFile | None = None
    on_listening: Callable[[], None] = lambda: None
    on_ready: Callable[[], None] = service_manager.notify_ready


class ListeningNode(NamedTuple):
    """A node that is listening. ``port`` is 0 if it listens only on a Unix socket."""

    spec: StandaloneSpec
    engine: Engine
    port: int
