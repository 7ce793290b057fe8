"""A naive model predicts the result of a restore in each mode, also after an interruption."""

import fnmatch
import random
import signal
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import attrs
import pytest
from click.testing import CliRunner, Result
from support.random_values import FAR_FUTURE_MS, TYPES, read_value, write_value
from support.tiers import SEED

from pycluster.cli.commands.acl import acl
from pycluster.cli.commands.backup import backup
from pycluster.cli.commands.config import config
from pycluster.cli.commands.restore import restore
from pycluster.client import Cluster
from pycluster.client.pipelines.pipeline import Pipeline
from pycluster.client.slots import key_slot
from pycluster.supervisor.testing.local_cluster import LocalCluster
from pycluster.transfer.backup import key_restorer
from pycluster.transfer.backup.sources import fetch_functions, fetch_users
from pycluster.transfer.endpoints import connect_endpoint, endpoints_by_port
from pycluster.transfer.search.definitions import read_definitions
from pycluster.transfer.search.steps import run_blocking

LOST_SLOTS = range(4_000, 12_001)
MODES = (
    "--missing --users",
    "",
    "--settings",
    "--missing",
    "--replace",
    "--missing --match *:1 --match cache:*",
    "--replace --match *:1 --match cache:*",
    "--missing --only slots",
    "--replace --only PORT",
    f"--lost-slots {LOST_SLOTS[0]}-{LOST_SLOTS[-1]}",
    "--lost-slots 0-16383 --lost-port PORT --replace",
    "--lost-port PORT",
    "--replace --only slots --match * --to URL",
)
STRINGS = {
    "cache:value": b"\xfc\x01\x00j\x80" + bytes(13),
    "cache:tag:users": b"",
    "cache:lock": b"lock:",
    "cache:load-lock": b"\xfc\x01\x00lr",
    "cdc:{1}:shop:orders": b"",
}
"""The keys of the Python client and of a follower. Each value continues with 16 hexadecimal digits."""
TAGS_AND_LOCKS = {"cache:tag:users", "cache:lock", "cache:load-lock"}
FOLLOWER_KEYS = {"cdc:{1}:shop:orders"}


@attrs.frozen
class DataSet:
    keys: Mapping[str, object]
    functions: list[Mapping[str, str]]
    """The libraries of each primary."""
    indexes: Mapping[bytes, object]


@attrs.frozen
class State:
    data: Mapping[int, DataSet]
    users: Mapping[str, str]
    hz: object


def predict(saved: State, target: State, options: list[str]) -> State:
    """Apply the rules of `docs/reference/restore.md`."""

    def values(option: str) -> list[str]:
        return [options[index + 1] for index, each in enumerate(options) if each == option]

    def merge(old: Mapping[Any, Any], new: Mapping[Any, Any]) -> dict[Any, Any]:
        return {**old, **new} if "--replace" in options else {**new, **old}

    patterns, lost_slots, lost_ports = values("--match"), values("--lost-slots"), values("--lost-port")
    names = [*values("--only"), *lost_ports, *(["slots"] if lost_slots else [])]
    ports = {0 if name == "slots" else int(name) for name in names} or {*saved.data}
    data = dict(target.data)
    for port in ports:
        old, new = target.data[port], saved.data[port]
        is_partial = not port and lost_slots not in ([], ["0-16383"])
        keys = {
            key: value
            for key, value in new.keys.items()
            if key not in FOLLOWER_KEYS
            and not (old.keys and key in TAGS_AND_LOCKS)
            and any(fnmatch.fnmatchcase(key, pattern) for pattern in patterns or ["*"])
            and (not is_partial or key_slot(key.encode()) in LOST_SLOTS)
        }
        data[port] = attrs.evolve(old, keys=merge(old.keys, keys))
        if not (patterns or is_partial):
            functions: list[Mapping[str, str]] = [merge(each, new.functions[0]) for each in old.functions]
            data[port] = DataSet(data[port].keys, functions, merge(old.indexes, new.indexes))
    return State(
        data,
        # The target has deleted each user of the backup that it lacks.
        {**target.users, **saved.users} if "--users" in options else target.users,
        saved.hz if "--settings" in options else target.hz,
    )


@attrs.frozen
class Subject:
    """A cluster with two shards and a port, and a client for each data set."""

    cluster: LocalCluster
    clients: Mapping[int, Any]

    def run(self, command: Any, *args: object) -> Result:
        """Run a command in this process, in which a test can interrupt it."""
        return CliRunner().invoke(command, [*map(str, args), "--dir", str(self.cluster.directory)])

    def succeed(self, command: Any, *args: object) -> str:
        result = self.run(command, *args)
        assert result.exit_code == 0, f"{result.output} {result.exception!r}"
        return result.output

    def observe(self) -> State:
        data = {
            port: DataSet(
                {key.decode(): read_value(client, key.decode()) for key in client.scan_iter()},
                [fetch_functions(client, node) for node in client.primaries],
                run_blocking(client, read_definitions()).indexes,
            )
            for port, client in self.clients.items()
        }
        users = {line.split()[1]: line for line in fetch_users(self.clients[0])}
        return State(data, users, self.clients[0].execute_all("CONFIG", "GET", "hz"))

    def change(self, rng: random.Random, write_chance: float) -> None:
        """Write each key, library, index and user with `write_chance`, and delete half of the others."""
        for client in self.clients.values():
            for key in [*(f"{kind}:{number}" for kind in TYPES for number in range(2)), *STRINGS]:
                if rng.random() >= write_chance:
                    client.execute(rng.choice(("DEL", "EXISTS")), key)
                elif key in STRINGS:
                    client.execute("SET", key, STRINGS[key] + rng.randbytes(8).hex().encode())
                    client.execute("PEXPIREAT", key, FAR_FUTURE_MS)
                else:
                    write_value(client, key, rng)
            for name in ("first", "second"):
                self._change_definitions(client, name, rng, write_chance)
        for name in ("ada", "bob"):
            if rng.random() < write_chance:
                self.succeed(acl, "set", name, "reset", "on", f">{rng.random()}", "~*", "+get")
            elif rng.random() < 0.5 and any(name in line for line in fetch_users(self.clients[0])):
                self.succeed(acl, "delete", name)

    @staticmethod
    def _change_definitions(client: Any, name: str, rng: random.Random, write_chance: float) -> None:
        is_written = rng.random() < write_chance
        if is_written or rng.random() < 0.5:
            client.execute_all("FUNCTION", "DELETE", name)
            if name.encode() in client.execute("FT._LIST"):
                client.execute("FT.DROPINDEX", name)
        if is_written:
            code = (
                f"#!lua name={name}\nredis.register_function('{name}', function() return {rng.random()} end)"
            )
            client.execute_all("FUNCTION", "LOAD", code)
            schema = ("color", "TAG", f"field{rng.randrange(1_000)}", "NUMERIC")
            client.execute("FT.CREATE", name, "PREFIX", 1, "hash:", "SCHEMA", *schema)

    def check_indexes(self, state: State) -> None:
        for port, client in self.clients.items():
            count = sum(key.startswith("hash:") for key in state.data[port].keys)
            for name in state.data[port].indexes:
                reply = client.execute("FT.SEARCH", name, "@color:{red|blue}", "LIMIT", 0, 0)
                assert (reply[b"total_results"] if isinstance(reply, dict) else reply[0]) == count


@pytest.fixture(scope="module")
def subject() -> Iterator[Subject]:
    with LocalCluster(nodes=2, replicas=0, plain_port=0) as cluster, ExitStack() as stack:
        endpoints = endpoints_by_port(cluster.directory).items()
        clients = {port: stack.enter_context(connect_endpoint("target", each)) for port, each in endpoints}
        yield Subject(cluster, clients)


@pytest.fixture(autouse=True)
def _keep_signal_handlers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(signal, "signal", lambda *_args: None)


def interrupt_after(monkeypatch: pytest.MonkeyPatch, is_last: Callable[[], bool]) -> None:
    """Raise `KeyboardInterrupt` after a batch of keys, or after a library or user has reached one node."""
    execute, execute_all = Pipeline.execute, Cluster.execute_all

    def execute_batch(self: Any, **options: Any) -> Any:
        replies = execute(self, **options)
        if is_last():
            raise KeyboardInterrupt
        return replies

    def broadcast(self: Any, *args: Any, **options: Any) -> Any:
        if args[:2] in (("FUNCTION", "LOAD"), ("ACL", "SETUSER")) and is_last():
            self.execute(*args, node=self.primaries[0])
            raise KeyboardInterrupt
        return execute_all(self, *args, **options)

    monkeypatch.setattr(Pipeline, "execute", execute_batch)
    monkeypatch.setattr(Cluster, "execute_all", broadcast)
    monkeypatch.setattr(key_restorer, "BATCH_KEYS_MAX", 2)


def check_mode(subject: Subject, folder: Path, mode: str, seed: int, interrupted_step: int | None) -> None:
    rng = random.Random(f"{SEED} {seed} {mode}")
    options = mode.replace("PORT", str(max(subject.clients))).replace("URL", subject.cluster.url).split()
    subject.change(rng, write_chance=0.9)
    if "--settings" in options:
        subject.succeed(config, "set", "hz", 20)
    saved = subject.observe()
    subject.succeed(backup, folder)
    subject.change(rng, write_chance=0.3)
    if "--settings" in options:
        subject.succeed(config, "set", "hz", 30)
    for client in subject.clients.values():
        if mode in ("", "--settings") or rng.random() < 0.3:
            client.flushall()
        if interrupted_step == 0:
            client.execute_all("FUNCTION", "FLUSH")
    target = subject.observe()
    subject.succeed(restore, folder, *options, "--dry-run")
    assert subject.observe() == target
    expected = predict(saved, target, options)

    if interrupted_step is not None:
        steps = iter(range(interrupted_step))
        with pytest.MonkeyPatch.context() as monkeypatch:
            interrupt_after(monkeypatch, lambda: next(steps, None) is None)
            result = subject.run(restore, folder, *options)
        assert result.exit_code != 0
        assert "to restore the rest" in result.output
        if "--replace" not in options and "--missing" not in options:
            options.append("--missing")
        # Only the tags and locks may differ from the result of an uninterrupted restore.
        resumed = predict(saved, subject.observe(), options)
        assert without_tags_and_locks(resumed) == without_tags_and_locks(expected)
        expected = resumed

    subject.succeed(restore, folder, *options)
    assert subject.observe() == expected
    subject.check_indexes(expected)


def without_tags_and_locks(state: State) -> State:
    data = {
        port: attrs.evolve(each, keys={key: each.keys[key] for key in each.keys.keys() - TAGS_AND_LOCKS})
        for port, each in state.data.items()
    }
    return attrs.evolve(state, data=data)


def test_resumed_restore_matches_the_model(subject: Subject, tmp_path: Path) -> None:
    check_mode(subject, tmp_path / "backup", "", seed=0, interrupted_step=0)


@pytest.mark.extended("a backup and up to three restores for each case")
@pytest.mark.parametrize("interrupted_step", [None, 0, 3])
@pytest.mark.parametrize("mode", MODES)
def test_every_mode_matches_the_model(
    subject: Subject, tmp_path: Path, mode: str, interrupted_step: int | None
) -> None:
    check_mode(subject, tmp_path / "backup", mode, 1 + (interrupted_step or 0), interrupted_step)


@pytest.mark.extended("changes the default user of its own cluster")
@pytest.mark.parametrize("uses_url", [False, True])
def test_resumed_restore_completes_the_users(tmp_path: Path, uses_url: bool) -> None:
    name = "ada" if uses_url else "default"
    with (
        LocalCluster(nodes=2, replicas=0) as cluster,
        connect_endpoint("target", endpoints_by_port(cluster.directory)[0]) as client,
    ):
        subject = Subject(cluster, {0: client})
        client.set("key", "value")
        subject.succeed(acl, "set", name, "on", ">secret", "~*", "+@all")
        saved = client.execute_all("ACL", "LIST")
        subject.succeed(backup, tmp_path / "backup")
        subject.succeed(acl, *(("delete", name) if uses_url else ("set", name, "nopass")))
        client.flushall()
        options = [tmp_path / "backup", "--users", *(["--to", cluster.url] if uses_url else [])]
        steps = iter(range(uses_url))
        with pytest.MonkeyPatch.context() as monkeypatch:
            interrupt_after(monkeypatch, lambda: next(steps, None) is None)
            assert "rerun with --missing" in subject.run(restore, *options).output
        assert client.get("key") == b"value"
        subject.succeed(restore, *options, "--missing")
        assert client.execute_all("ACL", "LIST") == saved
