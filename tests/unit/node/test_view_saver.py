"""A node saves the newest view in its directory."""

import attrs
import trio
from trio.testing import wait_all_tasks_blocked
from unit.cluster.plans import planned_view

from pycluster.cluster.messages.cached_view import CachedView
from pycluster.node.member.view_saver import ViewSaver
from pycluster.shared_state.view_file import load_view


async def test_newest_view_is_saved_on_shutdown(tmp_path, mock_clock):
    seen_by_origin = []
    saver, view = ViewSaver(tmp_path, lambda: seen_by_origin.append(load_view(tmp_path))), planned_view()
    newest = attrs.evolve(view, current_epoch=view.current_epoch + 1)
    async with trio.open_nursery() as tasks:
        tasks.start_soon(saver.run)
        for each in (view, newest):
            saver.schedule_save(CachedView(each))
        await wait_all_tasks_blocked()
        assert load_view(tmp_path) is None
        tasks.cancel_scope.cancel()
    assert load_view(tmp_path) == newest
    assert seen_by_origin == [None], "the moves must be saved before the view"
