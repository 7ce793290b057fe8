"""A node's record of its assigned settings, and the socket at which the supervisor uses it."""

import json
import socket
from pathlib import Path

import trio
import trio.testing

from pycluster.node._engine import Engine
from pycluster.node.member.settings_socket import serve_assignment
from pycluster.node.settings.assignment import Assignment
from pycluster.node.settings.baseline import SettingsBaseline
from pycluster.node.settings.entries import NodeEntries
from pycluster.runtime.user_lines import USERS


def test_version_advances_once_all_changed_and_unset_settings_are_confirmed() -> None:
    assignment = Assignment({"hz": "20", "timeout": "5", "maxmemory": "1mb"}, 3)
    assignment.assign({"hz": "30", "maxmemory": "1mb"}, 7, ())
    assert assignment.pending == {"hz", "timeout"}
    assignment.confirm(["hz"])
    assert assignment.applied_version == 3
    assignment.confirm(["timeout"])
    assert assignment.applied_version == 7
    assignment.assign({"hz": "30", "maxmemory": "1mb"}, 9, ())
    assert (assignment.pending, assignment.applied_version) == (set(), 9)


def test_reverted_change_stays_pending_because_the_engine_may_have_it() -> None:
    assignment = Assignment({"hz": "20"}, 1)
    assignment.assign({"hz": "30"}, 2, ())
    assignment.assign({"hz": "20"}, 3, ())
    assert (assignment.pending, assignment.applied_version) == ({"hz"}, 1)


def test_users_are_compared_individually() -> None:
    assignment = Assignment({USERS: 'ada on\nbob on\n"c\\"y" on'}, 1)
    assignment.assign({USERS: "ada on\nbob off"}, 2, ())
    assert assignment.pending == {"user bob", 'user c"y'}


def test_settings_without_a_version_do_not_revert_newer_ones() -> None:
    assignment = Assignment({"hz": "30"}, 5)
    assignment.assign({"hz": "20", "timeout": "5"}, None, ["timeout"])
    assert assignment.pending == {"timeout"}
    assignment.confirm(["timeout"])
    assignment.assign({"hz": "30", "timeout": "5"}, 5, ())
    assert (assignment.pending, assignment.applied_version) == (set(), 5)


async def test_abandoned_requests_are_handled_in_order(tmp_path: Path) -> None:
    engine, path, assignment = Engine(), tmp_path / "s", Assignment({}, 0)
    versions: list[int] = []
    requests = [
        json.dumps({"settings": {"hz": "30"}, "version": 4, "stale": []}),
        '{"settings": ',
        json.dumps({"apply": {"hz": "30"}}),
        json.dumps({"settings": {"hz": "30"}, "version": 5, "stale": ["tls-cert-file"]}),
    ]
    async with trio.open_nursery() as tasks:
        entries, baseline = NodeEntries(engine, {}), SettingsBaseline({}, {})
        tasks.start_soon(serve_assignment, path, assignment, baseline, entries, lambda: None, versions.append)
        await trio.testing.wait_all_tasks_blocked()
        for request in requests:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.connect(str(path))
                connection.sendall(request.encode())
        async with await trio.open_unix_socket(path) as stream:
            await stream.send_all(b"{}")
            await stream.send_eof()
            assert json.loads(await stream.receive_some()) == {"version": 4, "pending": ["tls-cert-file"]}
        tasks.cancel_scope.cancel()
    assert (versions, engine.config_get("hz")) == ([4], {"hz": "30"})
    engine.close()
