"""What a node makes of the bus's news of users."""

from collections.abc import Iterator

import pytest
import trio
import trio.testing

from pycluster.cluster.charter.common_settings import CommonSetting
from pycluster.cluster.messages.settings import UserNews
from pycluster.node._engine import Engine
from pycluster.node.member import common_users
from pycluster.node.member.common_users import CommonUsers


@pytest.fixture
def engine() -> Iterator[Engine]:
    opened = Engine(config={"user": "ada on nopass +get\nbob on nopass +set"})
    yield opened
    opened.close()


def _news(version: int, *, is_late: bool = True, has_absent_copy: bool = False, **rules: str) -> UserNews:
    users = (CommonSetting(name=f"user {name}", value=each, version=version) for name, each in rules.items())
    return UserNews(users=tuple(users), is_late=is_late, has_absent_copy=has_absent_copy)


def _users(engine: Engine) -> dict[str, str]:
    return {line.split(" ")[1]: line for line in engine.users_text().decode().splitlines()}


async def _never(_which: tuple[str, ...]) -> str:
    raise AssertionError


def test_only_changes_that_were_missed_are_made_by_the_node(engine: Engine) -> None:
    users, before = CommonUsers(engine, {"user ada": 5}, _never), _users(engine)
    users.handle(_news(5, ada="off"))
    users.handle(_news(6, is_late=False, ada="off"))
    # As from a bus that has started again.
    users.handle(_news(6, ada="off"))
    assert _users(engine) == before
    users.handle(_news(7, ada="", eve='on nopass "~it\'s" (~a* +get)'))
    after = _users(engine)
    assert (after.keys(), after["bob"]) == ({"bob", "default", "eve"}, before["bob"])
    assert "~it's" in after["eve"]


async def test_the_default_user_has_no_rights_until_its_sessions_are_closed(
    engine: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(common_users, "RETRY_S", 0)
    problems = ["", "-BUSY", ""]
    asked: list[tuple[str, ...]] = []

    async def close_clients(which: tuple[str, ...]) -> str:
        assert " off " in _users(engine)["default"]
        assert "+" not in _users(engine)["default"]
        asked.append(which)
        return problems.pop(0)

    users = CommonUsers(engine, {}, close_clients)
    users.handle(_news(1, has_absent_copy=True, default="on nopass +get"))
    users.handle(_news(2, is_late=False, default="on nopass +ping"))
    async with trio.open_nursery() as tasks:
        tasks.start_soon(users.run)
        await trio.testing.wait_all_tasks_blocked()
        tasks.cancel_scope.cancel()
    assert asked == [("TYPE", "replica"), ("USER", "default"), ("USER", "default")]
    assert _users(engine)["default"].endswith("+ping")
