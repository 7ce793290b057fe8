"""Generation of the blocking client from the async client."""

import runpy
from pathlib import Path

import pytest

SCRIPT = Path(__file__).resolve().parents[3] / "scripts" / "lib" / "blocking.py"

ASYNC = '''\
"""The async client, for trio and asyncio."""
import anyio


class AsyncThing:
    """Shared by tasks; ends with its ``async with`` block."""

    @property
    def loop(self) -> object:  # async only
        return self._loop

    async def visit(self, call: Callable[[AsyncPipeline], Awaitable[dict[str, Any]]]) -> None:
        async with self.pipeline() as pipe:  # one for each task
            await pipe.visit(await call(pipe))
        await anyio.sleep(1)

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()
'''

BLOCKING = '''\
"""The blocking client."""

import time


class Thing:
    """Shared by threads; ends with its ``with`` block."""

    def visit(self, call: Callable[[Pipeline], dict[str, Any]]) -> None:
        with self.pipeline() as pipe:  # one for each thread
            pipe.visit(call(pipe))
        time.sleep(1)

    def __exit__(self, *_: object) -> None:
        self.close()
'''


def test_blocking_source_is_generated_by_stripping_async_constructs():
    script = runpy.run_path(str(SCRIPT))
    assert script["format_source"](script["to_blocking_source"](ASYNC), "thing.py") == BLOCKING


def test_async_only_marker_without_statement_is_rejected():
    with pytest.raises(ValueError, match=r"line 2 .* no statement begins on it"):
        runpy.run_path(str(SCRIPT))["to_blocking_source"]("call(\n    argument,  # async only\n)\n")
