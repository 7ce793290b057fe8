"""A standalone node, without a cluster.

The node serves clients as soon as it listens, which needs only the engine. The rest of the program takes
several times as long to import, and is imported while the node serves. Modules imported from here must
therefore not import trio or attrs (which alone takes as long as all the others together). They use named
tuples instead.
"""

import signal
from functools import partial
from pathlib import Path

from pycluster.node._engine import Engine, EngineError
from pycluster.node.data_files.apply import prepare_files
from pycluster.node.data_files.contents import read_snapshot
from pycluster.node.process import loading
from pycluster.node.process.listening import listen, listen_memcached, listen_unix
from pycluster.node.process.startup_loop import StartupLoop
from pycluster.node.settings.baseline import current_settings
from pycluster.node.standalone.persistence import default_aof_settings, lock_data_files
from pycluster.node.standalone.spec import ListeningNode, StandaloneSpec
from pycluster.runtime import clock
from pycluster.runtime.lifecycle.pid_file import pid_file

DEFERRED_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
"""Signals that stay blocked until the node can handle them, because the node may have data to save as soon as
it has served a client.
"""


def run_standalone(spec: StandaloneSpec) -> bool:
    """Run a node in the working directory, blocking until SIGTERM, SIGINT or SHUTDOWN.

    Returns whether all data that had to be saved at shutdown was saved.

    Raises:
        DirectoryLockedError: persistence is enabled, but another node has locked the directory.
        EngineError: a setting is unknown or out of range, or a data file is corrupt.
        ListenError: the port is in use, or the address does not belong to this machine.
    """
    with pid_file(spec.settings.get("pidfile", "")):
        signal.pthread_sigmask(signal.SIG_BLOCK, DEFERRED_SIGNALS)
        node = open_standalone(spec)
        spec.on_listening()
        with StartupLoop(node.engine, spec.on_ready) as startup_loop:
            from pycluster.node.process.host_loop import HostLoop
            from pycluster.node.server import prepare_process
            from pycluster.node.standalone.server import serve_standalone

            prepare_process()
        host_loop = HostLoop()
        return host_loop.run(partial(serve_standalone, node, startup_loop=startup_loop, host_loop=host_loop))


def open_standalone(spec: StandaloneSpec) -> ListeningNode:
    """Start listening and loading the data files. Raises the same errors as :func:`run_standalone`."""
    default_aof = default_aof_settings(spec)
    settings = {**spec.settings, **default_aof, "bind": spec.bind}
    engine = Engine(config=settings, node_id=clock.new_node_id(), run_id=clock.new_node_id())
    if engine.config_get("aclfile")["aclfile"]:
        from pycluster.node.acl_file import load_acl_file

        load_acl_file(engine)
    if engine.passed_over_rules:
        from pycluster.node.acl_file import log_ignored_rules

        log_ignored_rules(engine)
    engine.set_config_file(spec.config_file)
    for command, name in spec.renamed.items():
        engine.rename_command(command, name.encode("utf-8", "surrogateescape"))
    if spec.primary is not None:
        # Set the primary before listening, so that the replica never accepts a write.
        engine.set_primary(*spec.primary)
    port = 0 if spec.port is None else listen(engine, spec.bind, spec.port)
    tls_port = listen(engine, spec.bind, spec.tls_port, tls=True) if spec.tls_port else 0
    if spec.memcached_port:
        listen_memcached(engine, spec.bind, spec.memcached_port)
    listen_unix(engine)
    configured = current_settings(engine)
    try:
        shared_snapshot = lock_data_files(engine, port or tls_port, spec)
        _begin_loading(engine, shared_snapshot, has_default_aof=bool(default_aof))
    except OSError as exc:
        raise EngineError(f"cannot use the data files: {exc}") from exc
    if spec.settings_file is not None:
        spec.settings_file.record_startup_adjustments(configured | engine.config_get("appendfilename"))
    return ListeningNode(spec, engine, port or tls_port)


def _begin_loading(engine: Engine, shared_snapshot: Path | None, *, has_default_aof: bool) -> None:
    snapshot = shared_snapshot or Path(engine.config_get("dbfilename")["dbfilename"])
    if Path(f"{snapshot}.value-compression").exists():
        # Release 0.5.0 recorded the setting in this marker file.
        engine.assume_compressed_files()
    stored = prepare_files(engine, Path(), is_member=False, has_default_aof=has_default_aof).load
    loading.begin_loading(engine, stored or read_snapshot(snapshot))
