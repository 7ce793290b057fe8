"""Runs the requests to several servers concurrently, so that their round trips do not add up."""

from collections.abc import Awaitable, Callable, Sequence

import trio


async def gather[T, R](request: Callable[[T], Awaitable[R]], items: Sequence[T]) -> list[R]:
    """Return the result of `request` for each item, or raise the first error once all calls have ended.

    A failure cancels no other call, so that one failed server does not leave the remaining servers paused.
    """
    results: dict[int, R] = {}
    errors: list[Exception] = []

    async def run(index: int, item: T) -> None:
        try:
            results[index] = await request(item)
        except Exception as exc:
            errors.append(exc)

    async with trio.open_nursery() as tasks:
        for index, item in enumerate(items):
            tasks.start_soon(run, index, item)
    if errors:
        raise errors[0]
    return [results[index] for index in range(len(items))]


async def run_all(*requests: Callable[[], Awaitable[object]]) -> None:
    """Run different requests concurrently. Raises like `gather`."""
    await gather(lambda request: request(), requests)
